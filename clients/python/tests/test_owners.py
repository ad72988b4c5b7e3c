"""Ownership and positions."""

import itertools
import subprocess
import sys
from collections import Counter
from unittest import mock

from keelstate import (
    INT64, STRING, Fenced, InvalidArgument, PartlyApplied, PositionMismatch, PreconditionFailed)
from keelstate._positions import Entry, encode_entries, parse_entries
from support import ROOT, ClusterTest, NodeTest, golden
from tap import LOSE_ANSWER, PASS, UNAVAILABLE, Tap

KEYS = [f"key {n}" for n in range(40)]
SOURCE = [KEYS[n * n % 37] for n in range(200)]


class JobTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.job, self.counts = self.space.job("job"), self.space.reducing("counts", "sum", INT64)

    def count(self, owner, end, bulk=False):
        """Start batches for the records that the owner lacks, up to `end`."""
        started = []
        for first in range(owner.offset("p"), end, 25):
            batch, offsets = owner.batch(), range(first, min(first + 25, end))
            mine = [n for n in offsets if owner.owns(SOURCE[n])]
            if bulk:
                batch.record_many("p", mine, self.counts.add_many_op((SOURCE[n], 1) for n in mine))
            for n in () if bulk else mine:
                batch.record("p", n, self.counts.add_op(SOURCE[n], 1))
            started.append(batch.record("p", offsets[-1]).start())
        return started

    def check(self, end):
        self.assertEqual({item.key: item.value for item in self.counts.scan()}, Counter(SOURCE[:end]))


class Owners(JobTest):
    def test_offsets_have_the_bytes_of_the_go_client(self):
        stored = bytes.fromhex(golden("owner", "ownership.txt")["offsets"])
        offsets = {"é": Entry(7), "orders-2": Entry(300), "orders-10": Entry(1 << 40), "": Entry(1)}
        self.assertEqual((encode_entries(offsets), parse_entries(stored)), (stored, offsets))
        for other in (b"x", b"KSO", stored[:-1], b"KSO\1\1a\0", b"KSO\1\1b\1\1a\1", b"KSO\1\1\xff\1"):
            with self.fails("invalid_argument", "not offsets", InvalidArgument):
                parse_entries(other)
        with self.fails("format_version", "upgrade"):
            parse_entries(b"KSO\3")

    def test_shares_are_those_of_flink(self):
        count = self.client.key_groups()
        for workers in (1, 3, 7, count):
            shares = [self.client.share(worker, workers) for worker in range(workers)]
            self.assertEqual([(g, w) for w, share in enumerate(shares) for g in share],
                             [(g, g * workers // count) for g in range(count)])

    def test_restart_with_another_number_of_workers(self):
        for worker, end in enumerate((120, 0, 60)):  # none of them flushes
            for pending in self.count(self.job.acquire_share(worker, 3), end):
                pending.wait()
        for worker in range(2):
            owner = self.job.acquire_share(worker, 2)
            self.count(owner, 200, bulk=worker == 0)
            owner.flush()
        self.check(200)
        self.assertEqual([o.offsets() for o in self.job.owners()], [{"p": 200}] * self.client.key_groups())
        self.assertEqual(self.job.acquire().offset("p"), 200)

    def test_idle_key_groups_advance(self):
        with mock.patch("keelstate._progress._IDLE_SECONDS", 0):
            result = self.job.acquire().batch().record("p", 9, self.counts.add_op("a", 1)).commit()
        self.assertEqual([n for part in result.parts for n in part.ordinals], [0])
        self.assertEqual(self.job.acquire().offset("p"), 10)

    def test_a_replaced_worker_is_fenced(self):
        old = self.job.acquire(label="old")
        new = self.job.acquire(range(1), label="new")
        self.assertGreater(new.token, old.token)
        self.assertEqual([o.label for o in self.job.owners(range(2))], ["new", "old"])
        with self.assertRaises(Fenced) as raised:
            old.flush()
        self.assertIsInstance(raised.exception, PartlyApplied)
        for call in old.batch().add(self.counts.add_op("a", 1)).commit, old.reload:
            with self.fails("fenced", kind=Fenced):
                call()
        self.check(0)

    def test_no_batch_passes_a_refused_one(self):
        owner = self.job.acquire()

        def batch(offset):
            return owner.batch().record("p", offset, self.counts.add_op("a", 1))

        with self.fails("precondition_failed", kind=PreconditionFailed):
            batch(0).require(self.counts.if_present("a")).commit()
        batch(0).commit()  # the newest batch may be built again
        refused, behind = batch(1).require(self.counts.if_absent("a")).start(), batch(2).start()
        with self.fails("precondition_failed", kind=PreconditionFailed):
            refused.wait()
        for call in behind.wait, batch(3).commit:
            with self.fails("position_mismatch", "reload", PositionMismatch):
                call()
        owner.reload()
        for offset in range(owner.offset("p"), 4):
            batch(offset).require(self.counts.if_present("a")).commit()
        self.assertEqual(self.counts.get("a"), 4)
        with self.fails("precondition_failed", kind=PreconditionFailed):  # another thread may hear this
            batch(4).require(self.counts.if_absent("a")).start().wait()
        with self.fails("position_mismatch", "reload", PositionMismatch):
            batch(5).commit()

    def test_a_job_that_reads_what_it_changes(self):
        seen = self.space.value("seen", INT64)
        for end in 10, 15:
            owner = self.job.acquire()
            # An atomic batch takes no idle key groups along, so the second run starts at 0 again.
            count, batch = seen.get("a") or 0, owner.batch().atomic()
            for offset in range(owner.offset("p"), end):
                if not owner.has("a", "p", offset):
                    batch.record("p", offset, seen.set_op("a", count := count + 1))
            self.assertEqual((owner.has("b", "p", 0), owner.has("a", "other", 0)), (False, False))
            batch.commit()
            self.assertEqual((owner.has("b", "p", end - 1), owner.has("a", "p", end)), (True, False))
        self.assertEqual(seen.get("a"), 15)
        owner = self.job.acquire(range(1))
        for text, args in ("Owner.owns", ("a", "p", 0)), ("offset: ", ("a", "p", -1)):
            with self.fails("invalid_argument", text, InvalidArgument):
                owner.has(*args)

    def test_the_result_counts_skipped_records(self):
        for end, skipped, total in (10, 0, 10), (5, 5, 10), (12, 10, 12):
            adds = [self.counts.add_many_op([(key, 1)] * end) for key in "ab"]
            result = self.job.acquire().batch().record_many("p", range(end), *adds).commit()
            self.assertEqual((result.skipped, self.counts.get("a")), (skipped, total))

    def test_records_that_come_twice_in_a_batch_count_once(self):
        value, highest = self.space.value("v", INT64), self.space.reducing("highest", "max", INT64)
        again, twice, counts = [*range(10), *range(5, 12)], [*range(10)] * 2, self.counts
        # The number that the nth call writes or None, and the result or None for a refusal.
        cases = {
            "adds": (again, counts, lambda n, at: 1, None, 0),
            "all adds": (twice, counts, lambda n, at: 1, None, 0),
            "one add": ([0, 1, 2, 1, 3], counts, lambda n, at: 1, None, 0),
            "increments": (again, value, lambda n, at: n + 1, None, 0),
            "one among those of others": (again, counts, lambda n, at: 1 if at == 7 else None, None, 0),
            "overwrites": (again, value, lambda n, at: at, 11, 5),
            "overwrites that stop short": (again[:13], value, lambda n, at: at, 9, 3),
            "a maximum": (again, highest, lambda n, at: at, 11, 5),
            "consecutive calls": ([0, 0, 1, 1, 1], counts, lambda n, at: 1, 5, 0),
            "any order": ([4, 0, 3, 1, 2], counts, lambda n, at: 1, 5, 0),
            "two passes of increments": (twice, value, lambda n, at: n + 1, 20, 0),
            "two passes that agree on one record": (twice, counts, lambda n, at: 1 + n // 10 * at, 65, 0),
            "positions first": (twice, counts, lambda n, at: n // 10 or None, 10, 0),
        }
        for (name, (offsets, state, number, want, skipped)), bulk in itertools.product(cases.items(), (0, 1)):
            key, batch = f"{name} {bulk}", self.job.acquire().batch()
            many = state.set_many_op if state is value else state.add_many_op
            pairs = [(key, number(n, at)) for n, at in enumerate(offsets)]
            if bulk and all(amount is not None for _, amount in pairs):
                batch.record_many(key, offsets, many(pairs))
            else:
                for n, (at, pair) in enumerate(zip(offsets, pairs)):
                    batch.record(key, at, many([] if pair[1] is None else [pair])).record("other", n)
            if want is None:
                with self.fails("invalid_argument", f"{key}' goes back to .*twice", InvalidArgument):
                    batch.commit()
            else:
                self.assertEqual(batch.commit().skipped, skipped, key)
            self.assertEqual(state.get(key), want, key)
        for offsets in range(10), again:  # what is stored is skipped, however often it comes
            adds = counts.add_many_op([("restarted", 1)] * len(offsets))
            self.job.acquire().batch().record_many("p", offsets, adds).commit()
        self.assertEqual(counts.get("restarted"), 12)

    def test_many_records_apply_one_after_the_other(self):
        place = self.space.map("place", STRING, INT64)
        for moves, skipped in ("abc", 0), ("abcde", 2):
            leave, enter = moves[:-1], moves[1:]
            result = self.job.acquire().batch().record_many(
                "p", range(len(leave)), place.put_many_op(("k", name, None) for name in leave),
                place.put_many_op(("k", name, 1) for name in enter)).commit()
            self.assertEqual([name for name, here in place.items("k") if here], [moves[-1]])
            self.assertEqual(result.skipped, skipped)

    def test_an_interrupted_commit_needs_a_reload(self):
        owner = self.job.acquire()
        Tap(self).rule = lambda request: UNAVAILABLE if request.ownership.positions else PASS
        with mock.patch("keelstate._batch.wait", side_effect=KeyboardInterrupt):
            with self.assertRaises(KeyboardInterrupt):
                owner.batch().record("p", 0, self.counts.add_op("a", 1)).commit()
        self.assertEqual(owner.offset("p"), 0)
        for call in lambda: owner.has("a", "p", 0), owner.batch().commit:
            with self.fails("position_mismatch", "KeyboardInterrupt; call reload", PositionMismatch):
                call()

    def test_positions_as_bytes(self):
        owner, group = self.job.acquire(), self.space.key_group("a")
        owner.batch().add(self.counts.add_op("a", 1), owner.advance_op(group ^ 1)).set_position(b"x").commit()
        owner = self.job.acquire()
        self.assertEqual([owner.position(group ^ n) for n in range(3)], [b"x", b"x", b""])
        with self.fails("invalid_argument", "not offsets", InvalidArgument):
            owner.offset("p")
        with self.fails("too_large", "position: it has 4097 bytes"):
            owner.batch().set_position(bytes(4097))
        with self.fails("too_large", "position: .*short names"):
            owner.batch().record("p" * 4096, 0, owner.advance_op(group ^ 2)).commit()

    def test_a_join_takes_each_record_once(self):
        join, rows = self.space.join("j", "inner", STRING, INT64).namespace("n"), []
        records = [join.left("k", "a"), join.right("k", 1), join.right("k", 2)]

        def commit(owner, count):
            batch, writes = owner.batch(), [join.prepare(record) for record in records[:count]]
            for offset, write in enumerate(writes):
                batch.record("p", offset, write.op)
            batch.commit()
            return writes

        commit(self.job.acquire(), 2)  # it ends before it delivers
        owner, group = self.job.acquire(), self.space.key_group("k")
        join.recover(rows.append, key_groups=range(group))
        self.assertEqual(rows, [])
        join.recover(rows.append, key_groups=owner.key_groups)
        join.deliver(rows.append, *commit(owner, 3))
        self.assertEqual([(row.left, row.right) for row in rows], [("a", 1), ("a", 2)])
        join.recover(self.fail)
        with self.fails("invalid_argument", "writes: .*prepare", InvalidArgument):
            join.deliver(rows.append, records[0])

    def test_bad_input(self):
        owner = self.job.acquire_share(0, 2)
        mine, other = (next(key for key in KEYS if owner.owns(key) == owned) for owned in (True, False))
        add = self.counts.add_op(mine, 1)
        owner.batch().record("p", 5, add).commit()
        for text, call in (
            ("workers: it is 0", lambda: self.job.acquire_share(0, 0)),
            ("worker: it is 2", lambda: self.job.acquire_share(2, 2)),
            ("key_groups: use a range", lambda: self.job.acquire(range(3, 3))),
            ("label: ", lambda: self.job.acquire(label="a\n")),
            ("offset: .*not -1", lambda: owner.batch().record("p", -1)),
            ("offset: .*not '7'", lambda: owner.batch().record_many("p", [6, "7"])),
            ("partition: ", lambda: owner.batch().record(0, 6)),
            ("one for each offset", lambda: owner.batch().record_many("p", [6], self.counts.add_many_op([]))),
            ("key_group: ", lambda: owner.advance_op(owner.key_groups.stop)),
            ("Owner.owns", owner.batch().add(add, self.counts.add_op(other, 1)).commit),
            ("goes back from 5 to 4", owner.batch().record("p", 4, add).commit),
        ):
            with self.fails("invalid_argument", text, InvalidArgument):
                call()
        with self.fails("position_mismatch", "reload", PositionMismatch):
            owner.batch().record("p", 6, add).commit()
        owner.reload()
        owner.batch().record("p", 6).commit()
        with self.fails("invalid_argument", "to 6, the last record of an earlier batch", InvalidArgument):
            owner.batch().record("p", 6, add).commit()
        self.assertEqual(self.counts.get_many([mine, other]), [1, None])

    def test_windows_example(self):
        def run(lines, *flags):
            return subprocess.run(
                [sys.executable, ROOT / "examples/windows/windows.py", "--endpoints", self.endpoints[0],
                 "--keyspace", self.name, *flags], input="\n".join(lines), capture_output=True, text=True)

        flights = list(itertools.product((1, 2, 3), KEYS[:8], (5, -2)))
        lines = ["Date,delay,origin", *(f"2001/01/0{day} 6:05,{late},{key}" for day, key, late in flights)]
        failed = run([*lines[:25], "2001/01/02 24:00,1,a"])
        self.assertEqual(failed.returncode, 1)
        self.assertRegex(failed.stderr, r"\Aline 26 needs an airport.*\n\Z")
        for worker in "01":
            done = run(lines, "--worker", worker, "--workers", "2", "--final")
            self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertEqual(str(self.space.watermark().date()), "2001-01-03")
        days = self.space.list("days", STRING)
        self.assertEqual([days.get(key) for key in KEYS[:8]], [[f"2001-01-0{n},3" for n in (1, 2, 3)]] * 8)


class OwnersAndShards(JobTest, NodeTest):
    def test_split_with_open_batches_and_then_a_rollback(self):
        tap, owner = Tap(self), self.job.acquire()
        self.count(owner, 50)
        owner.flush()
        self.keelctl("checkpoint", "create")
        tap.rule = lambda request: LOSE_ANSWER if request.ownership.step < 6 else UNAVAILABLE
        started = self.count(owner, 200)
        self.keelctl("shard", "split", 1)
        tap.heal(lambda request: PASS)
        for pending in started:
            pending.wait()
        self.check(200)

        self.keelctl("checkpoint", "rollback", 1, "--yes")
        with self.assertRaisesRegex(Fenced, "rolled back"):
            owner.flush()
        self.assertTrue(all(o.fenced for o in self.job.owners()))
        owner = self.job.acquire()
        self.assertEqual(owner.offset("p"), 50)
        self.count(owner, 100)
        owner.flush()
        self.check(100)
