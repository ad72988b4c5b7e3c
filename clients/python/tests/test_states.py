import io
from contextlib import closing, redirect_stdout, suppress
from datetime import datetime, timedelta, UTC
from pathlib import Path
from unittest import mock

from keelstate import (
    BYTES, FLOAT64, INT64, JSON, STRING, TTL, Client, InvalidArgument, PreconditionFailed, Update)
from support import ENDPOINTS, ClusterTest


class States(ClusterTest):
    def test_readme(self):
        example = (Path(__file__).parents[1] / "README.md").read_text().split("```python")[1].split("```")[0]
        self.assertIn('"127.0.0.1:7401"', example)
        with redirect_stdout(io.StringIO()) as out:
            exec(example.replace("127.0.0.1:7401", ENDPOINTS[0]), {})
        self.assertEqual(out.getvalue(), "70 ['paid 30']\n22.5\n{'limit': 500}\n")

    def test_value(self):
        value = self.space.value("v", STRING)
        self.assertTrue(value.compare_and_set("", None, ""))
        self.assertFalse(value.compare_and_set("", None, "x"))
        self.assertEqual((value.get(""), value.namespace("").get("")), ("", None))
        self.assertTrue(value.compare_and_set("", "", "x"))
        value.clear("")
        self.assertIsNone(value.load(""))
        for key in "abcdefgh":
            value.set(key, key.upper())
        self.assertEqual(value.get_many(list("hgfedcbaz")), [*"HGFEDCBA", None])

    def test_commit_is_atomic(self):
        value, log = self.space.value("v", INT64), self.space.list("l", INT64)
        value.set("k", 1)
        unchanged = [value.if_version("k", value.load("k").version), value.if_present("k")]
        self.client.commit(value.set_op("k", 2), log.add_op("k", 2), conditions=unchanged)
        with self.assertRaises(PreconditionFailed):
            self.client.commit(value.set_op("k", 3), log.add_op("k", 3), conditions=unchanged)
        with self.fails("invalid_argument", "one key", InvalidArgument):
            self.client.commit(value.set_op("k", 4), log.add_op("other", 4))
        self.assertEqual((value.get("k"), log.get("k")), (2, [2]))

    def test_list(self):
        log = self.space.list("l", INT64)
        self.assertEqual((log.get("k"), log.is_empty("k")), ([], True))
        log.update("k", range(10_001))
        log.namespace(b"\xff").add("k", -1, -2)
        log.merge_namespaces("k", b"\xff")
        self.assertEqual((log.get("k"), log.is_empty("k")), ([*range(10_001), -1, -2], False))

    def test_list_replaced_between_pages(self):
        log = self.space.list("l", INT64)
        log.update("k", [1] * 10_001)
        read, replacements = log._api.routed.read, [[2] * 10_002]

        def read_then_replace(*queries, **options):
            answers = read(*queries, **options)
            if replacements:
                log.update("k", replacements.pop())
            return answers

        with mock.patch.object(log._api.routed, "read", read_then_replace):
            self.assertEqual(sum(log.get("k")), 2 * 10_002)

    def test_map(self):
        stock = self.space.map("m", INT64, STRING)
        self.assertTrue(stock.is_empty("k"))
        entries = {n: str(n) for n in range(-5, 10_000)} | {0: None, 1: ""}
        stock.put_all("k", entries)
        self.assertEqual(list(stock.items("k")), sorted(entries.items()))
        unchanged = [stock.if_entry_version("k", 2, stock.load("k", 2).version)]
        self.client.commit(stock.remove_op("k", 2), conditions=unchanged)
        with self.assertRaises(PreconditionFailed):
            self.client.commit(stock.clear_op("k"), conditions=[stock.if_entry_absent("k", 0)])
        stock.remove("k", 3)
        stock.put("k", 4, "four")
        self.assertEqual([(stock.contains("k", n), stock.get("k", n)) for n in range(5)],
                         [(True, None), (True, ""), (False, None), (False, None), (True, "four")])

    def test_conditions_on_map_entries(self):
        stock, applied = self.space.map("m", STRING, STRING), self.space.list("applied", STRING)
        stock.put_all("k", {"x": "x", "": "y", "empty": "", "null": None})
        stock.namespace("w").put("k", "absent", "x")
        for condition, holds_for in (
            (stock.if_entry_absent, ["absent"]),
            (stock.if_entry_present, ["x", "", "empty", "null"]),
            (lambda *entry: stock.if_entry_equal(*entry, "x"), ["x"]),
            (lambda *entry: stock.if_entry_equal(*entry, ""), ["empty"]),
            (lambda *entry: stock.if_entry_equal(*entry, None), ["null"]),
        ):
            applied.clear("k")
            for user_key in "x", "", "empty", "null", "absent":
                with suppress(PreconditionFailed):
                    self.client.commit(applied.add_op("k", user_key), conditions=[condition("k", user_key)])
            self.assertEqual(applied.get("k"), holds_for)

    def test_reducing_and_aggregating(self):
        total = self.space.reducing("sum", "sum", INT64)
        for fold, expected in [
            (total, 9),
            (self.space.aggregating("distinct", "distinct", INT64, INT64), 2),
            (self.space.aggregating("variance", "variance", FLOAT64, FLOAT64), 2.0),
            (self.space.aggregating("ends", "quantiles(0, 1)", INT64, JSON), [1, 4]),
        ]:
            self.assertIsNone(fold.get("k"))
            fold.add("k", 1, 4)
            fold.namespace("late").add("k", 4)
            fold.merge_namespaces("k", "late")
            self.assertEqual(fold.get("k"), expected)
        total.add("k", 2**63 - 1)
        with self.fails("out_of_range"):
            total.get("k")

    def test_watermark_reaches_every_shard(self):
        start, hour, keys = datetime(2020, 1, 1, tzinfo=UTC), timedelta(hours=1), list("abcdefghij")
        value = self.space.value("v", STRING, ttl=TTL(hour, event_time=True))
        for key in keys:
            value.at(start).set(key, key)
        self.space.advance_watermark(start + hour - timedelta(milliseconds=1))
        self.assertEqual(value.get_many(keys), keys)
        self.space.advance_watermark(start + hour)
        self.assertEqual(value.get_many(keys), [None] * len(keys))

    def test_broadcast(self):
        rules = self.client.broadcast(self.name, STRING, INT64)
        self.assertEqual((rules.get("a"), rules.entries()), (None, {}))
        rules.put_all({"a": 1, "null": None})
        with closing(rules.watch()) as updates:
            self.assertEqual(next(updates), Update(mock.ANY, True, {"a": 1, "null": None}, []))
            put, removed = rules.put("b", 2), rules.remove("a")
            self.assertEqual(next(updates), Update(put, False, {"b": 2}, []))
            self.assertEqual(next(updates), Update(removed, False, {}, ["a"]))
        self.assertEqual([(rules.contains(k), rules.get(k, linearizable=True)) for k in ("a", "b", "null")],
                         [(False, None), (True, 2), (True, None)])
        rules.clear()
        self.assertEqual(rules.entries(), {})

    def test_large_values(self):
        value, rules = self.space.value("v", BYTES), self.client.broadcast(self.name, INT64, BYTES)
        value.set("k", bytes(4 << 20))
        for size in (4 << 20) + 1, 17 << 20:
            with self.fails("too_large"):
                value.set("k", bytes(size))
        self.assertEqual(len(value.get("k")), 4 << 20)
        for n in range(3):
            rules.put(n, bytes(700_000))
        self.assertEqual(list(map(len, rules.entries().values())), [700_000] * 3)

    def test_mistakes_are_named(self):
        log = self.space.list("l", STRING)
        with self.fails("conflict", "value.?[tT]ype"):
            self.space.list("l", INT64)
        for text, mistake in {
            "HOST:PORT": lambda: Client("http://" + ENDPOINTS[0]),
            "timeout": lambda: Client(ENDPOINTS, timeout=0),
            "expected str": lambda: log.add("k", None),
            "in a list": lambda: log.update("k", "abc"),
            "time zone": lambda: log.at(datetime(2020, 1, 1)),
            "timedelta": lambda: TTL(60),
            "returns float64": lambda: self.space.aggregating("a", "mean", INT64, INT64),
        }.items():
            with self.fails("invalid_argument", text, InvalidArgument):
                mistake()
        with self.fails("undeclared_state"):
            self.space.advance_watermark(datetime.now(UTC))
        with mock.patch("os.getpid", return_value=0), self.fails("closed", "fork"):
            log.add("k", "x")
        self.client.close()
        with self.fails("closed"):
            log.get("k")


class DirectStates(ClusterTest):
    """The same calls on the streams to the leaders."""

    def connect(self, **options):
        return super().connect(direct=True, **options)

    def setUp(self):
        super().setUp()
        self.name += "_direct"
        self.space = self.client.keyspace(self.name, STRING)

    test_value = States.test_value
    test_commit_is_atomic = States.test_commit_is_atomic
    test_list = States.test_list
    test_map = States.test_map
    test_reducing_and_aggregating = States.test_reducing_and_aggregating
    test_large_values = States.test_large_values
    test_mistakes_are_named = States.test_mistakes_are_named
