import tempfile
from datetime import timedelta
from unittest import mock

from keelstate import INT64, STRING, InvalidArgument, PreconditionFailed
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

    def test_names_timeouts_entries_and_conditions_of_the_wrong_type(self):
        value, entries = self.space.value("v", INT64), self.space.map("m", INT64, INT64)
        for text, call in (
            ("name: use a str", lambda: self.space.value(5, INT64)),
            ("name: use a str", lambda: self.client.keyspace(None, STRING)),
            ("name: use a str", lambda: self.client.broadcast(5, STRING, INT64)),
            ("name: use a str", lambda: self.client.operator_list(5, INT64, parallelism=1)),
            ("function: use a str", lambda: self.space.reducing("r", sum, INT64)),
            ("function: use a str", lambda: self.space.aggregating("a", max, INT64, INT64)),
            ("timeout: .*seconds", lambda: self.connect(timeout=timedelta(seconds=3))),
            ("meter_provider: use a", lambda: self.connect(meter_provider="otlp")),
            ("entries: use a dict", lambda: entries.put_all("a", [(7, 7)])),
            ("entries: use a dict", lambda: self.client.broadcast(self.name, INT64, INT64).put_all([(7, 7)])),
            ("conditions: use a list", lambda: self.client.commit(
                value.set_op("a", 1), conditions=value.if_equal("a", 0))),
            ("conditions: use a list", lambda: self.client.commit(value.set_op("a", 1), conditions=[True])),
            ("Client.batch", lambda: self.client.commit(value.set_op("a", 1), value.set_op("b", 1))),
            ("cursor: it is empty", lambda: next(value.watch(cursor=""))),
        ):
            with self.subTest(text), self.fails("invalid_argument", text, InvalidArgument):
                call()
        self.assertEqual((value.get("a"), entries.is_empty("a")), (None, True))

    def test_a_broken_meter_provider_fails_no_call(self) -> None:
        provider = mock.Mock()
        provider.get_meter().create_counter().add.side_effect = KeyError
        with self.assertLogs("keelstate", "ERROR"), self.connect(meter_provider=provider) as client:
            value = client.keyspace(self.name, STRING).value("v", INT64)
            self.assertTrue(value.compare_and_set("k", None, 1))

    def test_a_failed_condition_is_said_once(self):
        value = self.space.value("v", INT64)
        with self.assertRaises(PreconditionFailed) as raised:
            self.client.commit(value.set_op("a", 1), conditions=[value.if_equal("a", 0)])
        self.assertEqual(str(raised.exception).count("does not hold"), 1)

    def test_certificates_for_a_plaintext_cluster(self):
        ca = self.enterContext(tempfile.TemporaryDirectory())
        keelctl("certs", "init", "--certs-dir", ca)
        keelctl("certs", "client", "app", "--admin", "--certs-dir", ca)
        with self.fails("unauthenticated", "does not use TLS"):
            self.connect(certs_dir=ca + "/app").keyspace(self.name, STRING).value("v", INT64)
