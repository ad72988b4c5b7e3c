import pickle
from datetime import datetime, timedelta, UTC

from keelstate import (
    BOOL, BYTES, INT32, INT64, STRING, TTL, InvalidArgument, Item, PartlyApplied, PreconditionFailed,
    tuple_of)
from keelstate.v1 import state_pb2 as pb
from support import ClusterTest

KEYS = [f"key {n}" for n in range(40)]


class Batches(ClusterTest):
    def test_bulk_forms(self):
        value, log = self.space.value("v", STRING).namespace("n"), self.space.list("l", INT64)
        total, stock = self.space.reducing("t", "sum", INT64), self.space.map("m", INT32, STRING)
        batch = self.client.batch().add(
            value.set_many_op({key: key * 50 for key in KEYS}), value.set_op(KEYS[0], ""),
            value.clear_many_op(KEYS[1:3]), value.set_many_op([]),
            log.add_many_op([("a", 1), ("b", 2), ("a", 3)]), total.add_many_op((k, 2) for k in KEYS * 2),
            stock.put_many_op([("a", 1, "one"), ("a", 2, None), ("a", -1, "")]), stock.put_op("b", 1, "x"))
        result = batch.commit()
        self.assertEqual(len({part.shard for part in result.parts}), 3)
        self.assertEqual(sorted(n for part in result.parts for n in part.ordinals), list(range(len(batch))))
        self.assertEqual(value.get_many(KEYS), ["", None, None, *(key * 50 for key in KEYS[3:])])
        self.assertEqual((log.get("a"), total.get_many(KEYS)), ([1, 3], [4] * len(KEYS)))
        self.assertEqual(list(stock.items("a")), [(-1, ""), (1, "one"), (2, None)])
        self.assertEqual(stock.get("b", 1), "x")
        self.assertEqual(self.client.batch().commit().parts, [])

    def test_bulk_forms_have_the_event_time(self):
        start, hour = datetime(2020, 1, 1, tzinfo=UTC), timedelta(hours=1)
        value = self.space.value("v", INT64, ttl=TTL(hour, event_time=True))
        self.client.batch().add(value.at(start).set_many_op({"old": 1}),
                                value.at(start + hour).set_many_op({"new": 2})).start()
        self.space.advance_watermark(start + hour)
        self.assertEqual(value.get_many(["old", "new"]), [None, 2])

    def test_every_key_type_reaches_its_shard(self):
        for n, (codec, keys) in enumerate([
            (STRING, ["", "é😀", "\0", "x" * 500]), (INT32, [-2**31, -1, 0, 7]), (BOOL, [False, True]),
            (INT64, [-2**63, -1, 2**40 + 5]), (BYTES, [b"", b"\xff\x80", b"\0"]),
            (tuple_of(STRING, INT64, BYTES), [("a\0", 1, b"\0\1"), ("", -1, b"")]),
        ]):
            space = self.client.keyspace(f"{self.name}{n}", codec)
            value = space.value("v", INT64)
            self.client.batch().add(value.set_many_op((key, n) for key in keys)).commit()
            self.assertEqual(value.get_many(keys), [n] * len(keys))
            self.assertEqual({item.key: item.key_group for item in value.scan_keys()},
                             {key: space.key_group(key) for key in keys})

    def test_conditions_and_atomic(self):
        value = self.space.value("v", INT64)
        other = next(k for k in map(str, range(9999)) if self.space.key_group(k) == self.space.key_group("a"))
        both = value.set_many_op({"a": 1, other: 1})
        self.client.batch().require(value.if_absent("a")).add(both).commit()
        with self.fails("precondition_failed", kind=PreconditionFailed) as raised:
            self.client.batch().require(value.if_present("a"), value.if_absent(other)).add(
                value.set_op("a", 2)).commit()
        self.assertEqual(raised.exception.ordinal, 1)
        with self.fails("invalid_argument", "different shards", InvalidArgument):
            self.client.batch().add(value.set_many_op((key, 3) for key in ["a", *KEYS])).atomic().commit()
        self.assertEqual(value.get_many(["a", other, *KEYS]), [1, 1] + [None] * len(KEYS))

    def test_a_failed_part_leaves_the_others(self):
        value = self.space.value("v", BYTES)
        pairs = [(key, bytes((4 << 20) + 1 if n == 7 else 1)) for n, key in enumerate(KEYS)]
        with self.fails("too_large", "2 of 3 parts were applied", PartlyApplied) as raised:
            self.client.batch().add(value.set_many_op(pairs)).commit()
        error = pickle.loads(pickle.dumps(raised.exception))
        (failed,) = [part for part in error.result.parts if part.error]
        self.assertEqual(error.ordinal, 7)
        self.assertEqual([n for n, v in enumerate(value.get_many(KEYS)) if v is None], failed.ordinals)

    def test_mutations_of_another_clients_handle(self):
        value = self.space.value("v", INT64)
        other = self.connect()
        other.batch().add(*(value.set_op(key, 1) for key in KEYS)).commit()
        self.assertEqual(value.get_many(KEYS), [1] * len(KEYS))
        with self.fails("undeclared_state", "open the state again"):
            other.batch().add(pb.Mutation(state=999_999, op=pb.MUTATION_OP_CLEAR)).commit()

    def test_read_batch(self):
        value, stock = self.space.value("v", INT64), self.space.map("m", STRING, INT64)
        keys = list(map(str, range(4000)))
        self.client.batch().add(value.set_many_op((k, int(k)) for k in keys),
                                stock.put_op("k", "u", 5)).commit()
        reads = self.client.read_batch()
        answers = [reads.add(query) for query in (
            value.get_op("7"), value.get_many_op([]), value.get_many_op(keys), value.load_op("absent"),
            stock.get_op("k", "u"), stock.contains_op("k", "other"), stock.load_op("k", "u"))]
        with self.fails("invalid_argument", "run first", InvalidArgument):
            answers[0].get()
        reads.run()
        self.assertEqual([answer.get() for answer in answers], [
            7, [], list(range(4000)), None, 5, False, Item(5, stock.load("k", "u").version)])

    def test_read_batch_with_a_failed_query_and_large_answers(self):
        total, value = self.space.reducing("t", "sum", INT64), self.space.value("v", BYTES)
        total.add("k", 2**63 - 1, 1)
        value.set("k", bytes(3 << 20))
        reads = self.client.read_batch()
        overflow, large = reads.add(total.get_op("k")), reads.add(value.get_many_op(["k"] * 7))
        for call in reads.run, overflow.get:
            with self.fails("out_of_range"):
                call()
        self.assertEqual(list(map(len, large.get())), [3 << 20] * 7)

    def test_batch_mistakes_are_named(self):
        value, batch = self.space.value("v", INT64), self.client.batch
        sent = batch().add(value.set_op("k", 1))
        pending = sent.start()
        for text, mistake in {
            "applied twice": sent.commit,
            "make a new one": lambda: sent.add(value.set_op("k", 2)),
            "such as set_op": lambda: batch().add(value.if_absent("k")),
            "such as if_equal": lambda: batch().require(value.set_op("k", 1)),
            "no mutation": batch().require(value.if_absent("k")).commit,
            "such as get_op": lambda: self.client.read_batch().add("k"),
            "tuples of .key, value.": lambda: value.set_many_op(["ab"]),
            "tuples of": lambda: value.set_many_op([("a", 1), ("b", 2, 3)]),
            "cannot encode True": lambda: value.set_many_op([("a", 1), ("b", True)]),
            "in a list": lambda: value.clear_many_op("abc"),
            "Client.batch": lambda: self.client.commit(value.set_many_op({"a": 1})),
            "timeout": lambda: pending.wait(-1),
        }.items():
            with self.fails("invalid_argument", text, InvalidArgument):
                mistake()
        with self.fails("too_large", "smaller batches"):
            batch().add(value.set_many_op([("k", 3)] * 10_001)).commit()
        pending.wait()
        self.assertEqual(value.get("k"), 1)
