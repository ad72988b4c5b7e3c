"""Nodes that cannot be reached at their advertised addresses. test_failover also runs against them."""

import os
import time
from collections import deque
from unittest import mock

from hidden import CA, KEYS, HiddenTest
from keelstate import Client, Pending
from keelstate._link import Attempt, Link, Path
from keelstate._probes import Probes
from keelstate._tls import Certificates
from keelstate.testing import Node
from support import CERTS_DIR, ENDPOINTS, NODE, until


def vias(client: Client) -> list[str]:
    links = [client._api.connection.paths.member(node)[0] for node in ("n1", "n2", "n3")]
    return [link.path.via for link in links if link]


class Detours(HiddenTest):
    def test_a_forwarded_port_warns_once_whatever_the_proxy_variables_say(self) -> None:
        proxies = dict.fromkeys(("http_proxy", "https_proxy"), "http://" + self.advertised[0].address)
        self.enterContext(mock.patch.dict(os.environ, proxies, no_proxy="*,invalid,127.0.0.1"))
        client, _ = self.write_and_read()
        until(lambda: vias(client) == self.endpoints * 3)
        (warning,) = self.logged("WARNING", "detour")
        self.assertRegex(warning, "|".join(f"n{n} .*{self.forwarded.address}.*{port.address}: .+"
                                           for n, port in enumerate(self.advertised, 1)))

    def test_calls_do_not_sit_out_their_attempts_at_silent_addresses(self) -> None:
        for port in self.advertised:
            port.lead_to()
        for module in ("_pipe", "_lane", "_reader"):
            self.enterContext(mock.patch(f"keelstate.{module}.ATTEMPT_SECONDS", 3600))
        self.write_and_read()

    def test_published_ports_cost_no_hop(self) -> None:
        self.enterContext(mock.patch("keelstate._paths._RETURN_SECONDS", 0))
        client, _ = self.write_and_read(endpoints=ENDPOINTS)
        until(lambda: vias(client) == ENDPOINTS)

    def test_a_load_balancer_and_addresses_that_lead_elsewhere(self) -> None:
        self.forwarded.lead_to(*ENDPOINTS)
        self.advertised[0].lead_to(ENDPOINTS[1])
        self.advertised[1].lead_to(self.enterContext(Node(NODE)).endpoint)
        self.advertised[2].lead_to(self.other_service(CA / "n3"))
        client, _ = self.write_and_read()
        until(lambda: vias(client) == self.endpoints * 3)

    def test_roles_are_those_of_the_caller(self) -> None:
        self.open()
        _, log = self.open(certs_dir=self.issue("--read", self.name, "--write", "other"))
        for key in KEYS:
            self.assertEqual(log.get(key), [])
            with self.fails("permission_denied", "--write"):
                log.add(key, 1)

    def test_a_detour_verifies_the_advertised_host_and_explains_a_refusal(self) -> None:
        for address, node, text in ("other.invalid:1", "n2", "--hosts"), (ENDPOINTS[0], "N_9", "404 .*N_9"):
            link = Link(Path(address, node, ENDPOINTS[0]), Certificates(str(CERTS_DIR)))
            self.addCleanup(link.close)
            probe = (probes := Probes()).start(Attempt(link, 90, ""))
            self.assertIsNone(probes.first_answer(time.monotonic() + 90))
            self.assertRegex(str(probe.why), text)

    def test_pipelined_writes_keep_their_order_on_the_way_back(self) -> None:
        self.enterContext(mock.patch("keelstate._paths._RETURN_SECONDS", 0))
        client, log = self.write_and_read()
        scan, sent = log.scan_keys(), [0]
        scanned = [next(scan)]
        pending: deque[Pending] = deque()

        def write() -> bool:
            sent.append(len(sent))
            pending.append(client.batch().add(log.add_many_op((key, sent[-1]) for key in KEYS)).start())
            if len(pending) > 8:
                pending.popleft().wait()
            return True

        self.reveal()
        until(lambda: write() and self.logged("INFO", "the last detour"))
        self.assertCountEqual([item.key for item in [*scanned, *scan]], KEYS)
        until(lambda: write() and not self.forwarded.detours)
        client.flush()
        self.assertEqual([log.get(key) for key in KEYS], [sent] * len(KEYS))
