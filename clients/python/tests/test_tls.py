import shutil
import tempfile
from pathlib import Path

from keelstate import INT64, STRING, InvalidArgument
from support import CERTS_DIR, ENDPOINTS, ClusterTest, keelctl

CA = Path(CERTS_DIR).parent


def issue(name, *roles, ca=CA):
    keelctl("certs", "client", name, "--certs-dir", ca, *roles)
    return ca / name


class TLS(ClusterTest):
    def open(self, certs_dir, **options):
        return self.connect(certs_dir=certs_dir, **options).keyspace(self.name, STRING).value("v", INT64)

    def foreign(self):
        ca = Path(self.enterContext(tempfile.TemporaryDirectory()))
        keelctl("certs", "init", "--certs-dir", ca)
        return issue("stranger", "--admin", ca=ca)

    def test_roles_hold_through_every_node(self):
        writer = issue("writer", "--write", self.name)
        reader = issue("reader", "--read", self.name, "--write", "other")
        outsider = issue("outsider", "--write", "other")
        for n, endpoint in enumerate(ENDPOINTS):
            self.open(writer, endpoints=endpoint).set("k", n)
            value = self.open(reader, endpoints=endpoint)
            with self.fails("permission_denied", "--write"):
                value.set("k", -1)
            self.assertEqual(value.get("k"), n)
            value._api = self.connect(endpoint, certs_dir=outsider)._api  # it could not open the state
            with self.fails("permission_denied", "--read"):
                value.get("k")

    def test_roles_hold_on_the_streams(self):
        self.open(CERTS_DIR, direct=True).set("k", 1)
        value = self.open(issue("streaming", "--read", self.name, "--write", "other"), direct=True)
        with self.fails("permission_denied", "--write"):
            value.set("k", 2)
        self.assertEqual((value.get("k"), [item.value for item in value.scan()]), (1, [1]))

    def test_plaintext_is_refused(self):
        with self.fails("unauthenticated", "requires TLS.*set certs_dir"):
            self.open(None)

    def test_cluster_of_another_ca_is_not_trusted(self):
        certs = issue("wary", "--admin")
        shutil.copy(self.foreign() / "ca.crt", certs)
        with self.fails("unauthenticated", "another CA.*ca.crt"):
            self.open(certs)

    def test_renewed_certificate_is_loaded(self):
        certs = self.foreign()
        shutil.copy(CA / "ca.crt", certs)
        space = self.connect(certs_dir=certs).keyspace(self.name, STRING)
        with self.fails("unauthenticated", "unknown CA"):
            space.value("v", INT64)
        shutil.copytree(CERTS_DIR, certs, dirs_exist_ok=True)
        self.assertTrue(space.value("v", INT64).compare_and_set("k", None, 1))

    def test_bad_files_are_named(self):
        certs = self.foreign()
        for text, spoil in {
            "not a matching": lambda: shutil.copy(Path(CERTS_DIR, "tls.key"), certs),
            "ca.crt has no PEM": lambda: (certs / "ca.crt").write_text("text"),
            "No such file.*tls.crt": (certs / "tls.crt").unlink,
        }.items():
            spoil()
            with self.fails("invalid_argument", text, InvalidArgument):
                self.connect(certs_dir=certs)
