import json
import random
from collections import Counter
from datetime import datetime, timedelta, UTC
from unittest import mock

from keelstate import (
    BYTES, INT64, STRING, TTL, InvalidArgument, JoinDecodeError, JoinRefused, JoinRow, OutcomeUnknown)
from support import ClusterTest, NodeTest, until
from tap import LOSE_ANSWER, Tap


class Crash(Exception):
    pass


def crash(row):
    raise Crash


def join_all(joiner, *records):
    for record in records:
        joiner.add(record)
    joiner.flush()


class Joins(ClusterTest):
    def test_each_kind_equals_a_nested_loop(self):
        for kind in "inner", "left", "right", "full":
            join, rng, table = self.space.join(kind, kind, INT64, INT64), random.Random(kind), Counter()

            def emit(row):
                table[row.key, row.left, row.right] += -1 if row.retract else 1
                self.assertGreaterEqual(table[row.key, row.left, row.right], 0)

            joiner, stored = join.joiner(emit, max_records=25, max_delay=60), []
            for _ in range(150):
                if stored and rng.random() < 0.3:
                    side, key, value = stored.pop(rng.randrange(len(stored)))
                    joiner.add(getattr(join, side)(key, value).retraction())
                else:
                    stored.append((rng.choice(["left", "right"]), str(rng.randrange(30)), rng.randrange(3)))
                    joiner.add(getattr(join, stored[-1][0])(*stored[-1][1:]))
            self.assertIsNotNone(joiner.due_in())
            joiner.flush()
            expected = Counter()
            for side, key, value in stored:
                partners = [v for s, k, v in stored if k == key and s != side]
                if side == "left":
                    expected.update((key, value, partner) for partner in partners)
                if not partners and kind in (side, "full"):
                    expected[(key, value, None) if side == "left" else (key, None, value)] += 1
            self.assertEqual((+table, joiner.due_in()), (expected, None), kind)
            join.recover(self.fail)

    def test_a_joiner_continues_at_the_same_row(self):
        join, rows, failures = self.space.join("j", "inner", BYTES, INT64), [], [3, 70]

        def emit(row):
            if failures and failures[0] == len(rows):
                raise Crash(failures.pop(0))
            rows.append(row.right)

        joiner = join.joiner(emit, max_delay=60)
        join_all(joiner, *(join.right("k", n) for n in range(100)))
        joiner.add(join.left("k", bytes(2000)))  # its rows fill several pages
        self.assertRaises(Crash, joiner.flush)
        self.assertRaises(Crash, joiner.add, join.right("k", -1))
        joiner.flush()
        self.assertEqual(sorted(rows), list(range(100)))

    def test_an_unknown_outcome_joins_once(self):
        tap, join, rows = Tap(self), self.space.join("j", "left", INT64, INT64), []
        joiner = join.joiner(rows.append)
        join_all(joiner, join.right("k", 2))
        joiner.add(join.left("k", 1))
        tap.rule = lambda request: LOSE_ANSWER

        async def give_up(signal, deadline):
            if not signal.is_set:
                until(lambda: tap.lost_answers)
            return signal.is_set

        with mock.patch.object(self.client._api.waiter, "wait", give_up):
            self.assertRaises(OutcomeUnknown, joiner.flush)
        tap.heal()
        join_all(joiner, join.right("k", 3))
        self.assertEqual([(row.left, row.right) for row in rows], [(1, 2), (1, 3)])

    def test_recover_delivers_what_a_crash_has_left(self):
        join, rows = self.space.join("j", "left", STRING, INT64), []
        with self.assertRaises(Crash):
            join_all(join.joiner(crash, max_delay=60), join.left("a", "x"), join.namespace("w").left("b", ""))
        join.recover(rows.append)
        join.recover(self.fail)
        self.assertCountEqual(rows, [JoinRow("a", None, "x", None, False, False),
                                     JoinRow("b", b"w", "", None, False, False)])
        join.clear("a")
        join_all(join.joiner(self.fail), join.right("a", 1))

    def test_a_row_that_the_codecs_cannot_read(self):
        loose, typed = (self.space.join("j", "inner", codec, INT64) for codec in (BYTES, INT64))
        join_all(loose.joiner(self.fail), loose.left("k", b"x"), loose.left("k", INT64.encode(5)))
        joiner = typed.joiner((rows := []).append)
        with self.fails("invalid_argument", "does not fit the codecs", JoinDecodeError) as raised:
            join_all(joiner, typed.right("k", 1))
        joiner.flush()
        self.assertEqual((raised.exception.row.left, [row.left for row in rows]), (b"x", [5]))

    def test_a_watermark_sends_waiting_records_first(self):
        start, hour, rows = datetime(2020, 1, 1, tzinfo=UTC), timedelta(hours=1), []
        join = self.space.join("j", "inner", INT64, INT64, ttl=TTL(hour, event_time=True)).at(start)
        joiner = join.joiner(rows.append, max_delay=60)
        join_all(joiner, join.left("k", 1))
        joiner.add(join.right("k", 2))
        self.space.advance_watermark(start + 2 * hour)
        join_all(joiner, join.at(start + 2 * hour).right("k", 3))
        self.assertEqual([(row.left, row.right) for row in rows], [(1, 2)])

    def test_join_mistakes_are_named(self):
        join, other = (self.space.join(name, "inner", BYTES, INT64) for name in "ab")
        for text, mistake in {
            "kind: use one of": lambda: self.space.join("c", "outer", INT64, INT64),
            "not of this join": lambda: join.joiner(print).add(other.right("k", 1)),
            "max_records": lambda: join.joiner(print, max_records=0),
            "emit": lambda: join.joiner([]),
        }.items():
            with self.fails("invalid_argument", text, InvalidArgument):
                mistake()
        with self.fails("too_large", "value"):
            join.left("k", bytes((1 << 20) + 1))


class JoinsAlone(NodeTest):
    def test_too_many_rows(self):
        join, rows = self.space.join("j", "inner", BYTES, INT64), Counter()
        joiner = join.joiner(lambda row: rows.update([len(row.left)]), max_delay=60)
        join_all(joiner, *(join.right("k", n) for n in range(40)))
        with self.fails("too_large", "was not joined", JoinRefused) as raised:
            join_all(joiner, *(join.left("k", bytes(size)) for size in (250_000, 250_001, 500_000, 1)))
        joiner.flush()
        self.assertEqual((len(raised.exception.record.value), rows),
                         (500_000, {250_000: 40, 250_001: 40, 1: 40}))

    def test_rows_that_a_rollback_has_removed(self):
        join = self.space.join("j", "left", INT64, INT64)
        number = json.loads(self.keelctl("checkpoint", "create", "-o", "json"))["number"]
        emit = mock.Mock(side_effect=[Crash, None])
        joiner = join.joiner(emit, max_delay=60)
        self.assertRaises(Crash, join_all, joiner, join.left("a", 1), join.left("b", 1))
        self.keelctl("checkpoint", "rollback", number, "--yes")
        with self.fails("rolled_back"):
            joiner.flush()
        join_all(joiner, join.left("c", 1))
        self.assertEqual([call.args[0].key for call in emit.call_args_list], ["a", "c"])
