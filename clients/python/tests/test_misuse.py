import tempfile

from keelstate import INT64, STRING, InvalidArgument
from support import ClusterTest, keelctl


class Misuse(ClusterTest):
    def test_arguments_of_the_wrong_type_are_named(self):
        for field, call in (
            ("values", lambda: self.space.value("v", int)),
            ("ttl", lambda: self.space.value("v", INT64, ttl=30)),
            ("user_keys", lambda: self.space.map("m", str, INT64)),
            ("result", lambda: self.space.aggregating("a", "count", INT64, int)),
            ("keys", lambda: self.client.keyspace("k", str)),
            ("values", lambda: self.client.broadcast("b", STRING, int)),
        ):
            with self.fails("invalid_argument", field + ": .*keelstate", InvalidArgument):
                call()

    def test_certificates_for_a_plaintext_cluster(self):
        ca = self.enterContext(tempfile.TemporaryDirectory())
        keelctl("certs", "init", "--certs-dir", ca)
        keelctl("certs", "client", "app", "--admin", "--certs-dir", ca)
        with self.fails("unauthenticated", "does not use TLS"):
            self.connect(certs_dir=ca + "/app").keyspace(self.name, STRING).value("v", INT64)
