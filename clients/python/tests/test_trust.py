"""Revoked nodes, and servers that are no nodes."""

import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

from hidden import KEYS, HiddenTest
from keelstate import BYTES, STRING, InvalidArgument
from support import ENDPOINTS, until

OTHER_PROCESS = """
import socket, sys
with socket.socket(socket.AF_UNIX) as s:
    s.connect("\\0" + sys.argv[1])
    print(s.recv(1))
"""


def openssl(*args: str | Path) -> str:
    return subprocess.run(["openssl", *args], check=True, capture_output=True, text=True).stdout.strip()


class Trust(HiddenTest):
    def setUp(self) -> None:
        super().setUp()
        self.certs = self.issue("--admin")
        self.enterContext(mock.patch("keelstate._connection._RELOAD_SECONDS", 0))

    def revoke(self, *lines: str) -> None:
        (self.certs / "new").write_text("\n".join(["keelstate-revoked 1", *lines]))
        (self.certs / "new").replace(self.certs / "revoked.txt")

    def test_a_list_lets_other_nodes_serve_but_no_other_process(self) -> None:
        self.revoke("name somebody")
        self.advertised[1].lead_to(ENDPOINTS[1])
        client, _ = self.write_and_read(certs_dir=self.certs)
        value, large = client.keyspace(self.name, STRING).value("v", BYTES), bytes(range(256)) * 8000
        value.set("k", large)
        self.assertTrue(value.get_many(["k"] * 4) == [large] * 4)
        name = client._api.connection.paths.endpoints()[0]._tunnel.target.partition(":")[2]
        self.assertEqual(subprocess.check_output([sys.executable, "-c", OTHER_PROCESS, name]), b"b''\n")

    def test_revoked_by_name_or_serial(self) -> None:
        self.enterContext(mock.patch("keelstate._tunnel._ABSTRACT", False))
        serial = openssl("x509", "-noout", "-serial", "-in", self.certs.parent / "n2/tls.crt")
        self.revoke("name n1", serial.replace("=", " "))
        with self.fails("unauthenticated", "'n1' is revoked by its name.*'n2' with serial"):
            self.open(certs_dir=self.certs, endpoints=ENDPOINTS[:2])
        self.assertEqual(self.connect(ENDPOINTS, certs_dir=self.certs).key_groups(), 128)

    def test_open_connections_and_detours_follow_the_list(self) -> None:
        client, log = self.write_and_read(certs_dir=self.certs)
        paths = client._api.connection.paths
        until(lambda: all(paths.member(node)[0].path.via for node in ("n1", "n2", "n3")))
        links = set(paths._links)
        self.revoke("name n1", "name n2", "name n3")
        until(lambda: all(link.closed for link in links))
        self.revoke("nonsense")
        until(lambda: self.logged("WARNING", "revoked.txt: line 2"))
        for call in lambda: log.add(KEYS[0], 1), lambda: log.get(KEYS[0]), lambda: next(log.scan()):
            with self.fails("unauthenticated", "is revoked"):
                call()
        with self.fails("invalid_argument", "revoked.txt: line 2", InvalidArgument):
            self.connect(certs_dir=self.certs)
        (self.certs / "revoked.txt").unlink()
        self.assertEqual(log.get(KEYS[0]), [0])

    def test_each_connection_through_a_load_balancer_is_checked(self) -> None:
        self.revoke("name n2")
        connection = self.connect(certs_dir=self.certs)._api.connection
        attempt = connection.attempt(90, connection.paths.first())
        self.assertEqual(attempt.probe().result().answered_by, "n1")
        self.forwarded.lead_to(ENDPOINTS[1])
        until(lambda: "'n2' is revoked" in connection.explain(attempt.probe().exception(), attempt).message)

    def test_writes_outlive_the_replacement_of_connections(self) -> None:
        self.reveal()
        client, log = self.write_and_read()
        links, sent = set(client._api.connection.paths._links), [0]
        client._api.connection._verified_at -= 3600

        def write() -> bool:
            sent.append(len(sent))
            client.batch().add(log.add_many_op((key, sent[-1]) for key in KEYS)).commit()
            return all(link.closed for link in links)

        until(write)
        self.assertEqual(log.get(KEYS[0]), sent)

    def test_an_outside_ca_also_certifies_other_servers(self) -> None:
        work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()
        openssl(*new, "-subj", "/CN=company", "-keyout", work / "ca.key", "-out", self.certs / "ca.crt")
        for names, reason, text in (
            ("IP:127.0.0.1,URI:keelstate://node", "unsupported", ""),  # trusted, but it has no methods
            ("IP:127.0.0.1", "unauthenticated", "is not a node's"),
            ("IP:127.0.0.1,URI:keelstate://node?x", "unauthenticated", "is not a node's"),
            ("IP:127.0.0.1,URI:keelstate://node,URI:keelstate://read/a", "unauthenticated", "only the role"),
            ("DNS:other.invalid,URI:keelstate://node", "unauthenticated", "--hosts"),
        ):
            openssl(*new, "-subj", "/CN=web", "-CA", self.certs / "ca.crt", "-CAkey", work / "ca.key",
                    "-addext", "subjectAltName=" + names,
                    "-keyout", work / "tls.key", "-out", work / "tls.crt")
            with self.subTest(names), self.fails(reason, text):
                self.connect(self.other_service(work), certs_dir=self.certs).key_groups()

    def test_a_client_certificate_is_not_a_nodes(self) -> None:
        with self.fails("unauthenticated", "(?i)certificate.verify.failed"):  # before its host is looked at
            self.connect(self.other_service(self.certs)).key_groups()
