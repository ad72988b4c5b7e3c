"""Declared, forgotten and reset partitions, and their watermarks."""

import asyncio
import json
from datetime import datetime, timedelta, UTC
from unittest import mock

from keelstate import (
    BOOL, INT64, STRING, TTL, Fenced, InvalidArgument, Partition, PositionMismatch, PreconditionFailed, aio)
from keelstate._positions import MAX_GROUPS, Entry, encode_entries, parse_entries
from keelstate._survey import Scopes, Survey
from keelstate._watermarks import safe_watermark
from support import ROOT, ClusterTest, NodeTest, golden, keelctl


def day(number):
    return datetime(2026, 1, number, tzinfo=UTC)


def key_of(owner):
    return next(filter(owner.owns, map(str, range(1000))))


def flushed(owner, batch):
    batch.commit()
    owner.flush()


class Partitions(ClusterTest):
    def setUp(self):
        super().setUp()
        self.job, self.counts = self.space.job("job"), self.space.reducing("counts", "sum", INT64)

    def test_the_bytes_and_rules_are_those_of_the_go_client(self):
        stored = bytes.fromhex(golden("owner", "ownership.txt", 2)["offsets"])
        entries = {"é": Entry(7, (1 << 41) + 1, True, range(64, 128)), "a": Entry(300), "b": Entry(0, 1),
                   "c": Entry(scope=range(MAX_GROUPS))}
        self.assertEqual((encode_entries(entries), parse_entries(stored)), (stored, entries))
        for marks in b"", b"\0", b"\1", b"\x0a", b"\4\2\2", b"\4\0\x81\x80\2", b"\1" + b"\xff" * 6 + b"\x7f":
            with self.fails("invalid_argument", "not offsets", InvalidArgument):
                parse_entries(b"KSO\2\1a\1" + marks)
        text = (ROOT / "internal/state/owner/testdata/watermarks.json").read_text()
        for case in json.loads(text, object_hook=lambda o: range(o["lo"], o["hi"]) if "lo" in o else o):
            groups = [{name: Entry(**entry) for name, entry in group.items()} for group in case["groups"]]
            self.assertEqual(Survey(Scopes(groups), dict(enumerate(groups))).watermark(), case["want"], case)

    def test_forgetting_makes_room_and_a_reset_reads_again(self):
        owner, add = self.job.acquire(), self.counts.add_op("k", 1)
        old, new = "o" * 3000, "n" * 3000
        flushed(owner, owner.batch().record(old, 0, add))
        with self.fails("too_large", "forget_partitions"):
            owner.batch().record(new, 0, add).commit()
        owner.reload()
        owner.forget_partitions(old, "unknown")
        for _ in range(2):
            owner.batch().record(new, 5, add).start()
            owner.reset_partition(new, 5)
        self.assertEqual(self.counts.get("k"), 3)
        self.assertEqual(self.job.acquire().partitions(), [Partition(new, owner.key_groups, 5, None, False)])
        with self.assertRaises(Fenced):
            owner.forget_partitions(new)

    def test_a_takeover_continues_a_divided_source(self):
        low, high = self.job.acquire_share(0, 2), self.job.acquire_share(1, 2)
        low.declare_partitions({"a": low.key_groups})
        for name, owner in ("a", low), ("b", high):
            flushed(owner, owner.batch().record(name, 999_999, self.counts.add_op(key_of(owner), 1)))
        owner = self.job.acquire()
        self.assertEqual((owner.offset("a"), owner.offset("b")), (1_000_000, 0))
        owner.declare_partitions({"b": high.key_groups})
        flushed(owner, owner.batch().record("a", 1_000_000).watermark("a", day(2)))
        shown = json.loads(keelctl("job", "partitions", self.name, "job", "-o", "json"))["items"]
        self.assertEqual([(p["offset"], p["watermark"]) for p in shown],
                         [(1_000_001, "2026-01-02T00:00:00Z"), (1_000_000, None)])
        self.assertEqual(self.job.partitions(), owner.partitions())
        with self.fails("invalid_argument", "was declared for", InvalidArgument):
            owner.batch().record("a", 1_000_001, self.counts.add_op(key_of(high), 1)).commit()
        owner.reload()
        owner.declare_partitions({"a": None})
        self.assertEqual(owner.offset("a"), 0)
        for text, partitions in ("lack the offsets", {"a": low.key_groups}), ("use a dict", ["a"]):
            with self.fails("invalid_argument", text, InvalidArgument):
                owner.declare_partitions(partitions)
        keelctl("job", "reset", self.name, "job", "b", "--offset", "7", "--yes", "--quiet")
        self.assertEqual(self.job.acquire().offset("b"), 7)

    def test_state_expires_by_the_slowest_worker(self):
        window = self.space.value("window", BOOL, ttl=TTL(timedelta(days=2), event_time=True))
        fast, slow = self.job.acquire_share(0, 2), self.job.acquire_share(1, 2)
        key, ends = key_of(slow), self.space.event_timers("ends")

        def advance(*want):
            self.assertEqual((self.job.advance_watermark(), window.get(key)), want)

        flushed(fast, fast.batch().watermark("a", day(7)))
        slow.batch().record("b", 0, window.at(day(1)).set_op(key, True), ends.set_op(key, day(3))).commit()
        self.assertEqual(ends.due(slow.watermark()), [])
        advance(None, True)
        flushed(slow, slow.batch().watermark("b", day(1)))
        advance(day(1), True)
        self.space.advance_watermark(day(1))
        with self.fails("precondition_failed", "'job' has not reached", PreconditionFailed):
            self.space.advance_watermark(day(7))
        owner = self.job.acquire()
        for batch, want in ((owner.batch().watermark("a", day(7)).record("b", 1).idle("b"), 7),
                            (owner.batch().watermark("b", day(6)).idle("b").record("b", 2), 6),
                            (owner.batch().watermark("b", day(5)), 6)):
            flushed(owner, batch)
            self.assertEqual((owner.watermark(), self.job.watermark()), (day(want), day(want)))
        advance(day(3) - timedelta(milliseconds=1), True)  # its timer has not fired
        ends.delete(key, day(3))
        owner.forget_partitions("b")
        advance(day(7), None)

    def test_no_watermark_passes_a_commit_that_never_ran(self):
        async def work():
            async with aio.Client(self.endpoints, timeout=90) as client:
                job = await client.keyspace(self.name, STRING).job("job")
                owner = await job.acquire()
                await owner.declare_partitions({"p": None})
                owner.batch().record("p", 0).commit().close()
                with self.assertRaises(PositionMismatch):
                    await owner.batch().watermark("p", day(1)).commit()
                self.assertEqual(await job.partitions(), [Partition("p", owner.key_groups, 0, None, False)])

        asyncio.run(work())


class PartitionsAndRollbacks(NodeTest):
    def test_a_watermark_from_before_a_rollback_expires_nothing_after_it(self):
        window = self.space.value("window", BOOL, ttl=TTL(timedelta(days=2), event_time=True))
        owner = (job := self.space.job("job")).acquire()
        flushed(owner, owner.batch().add(window.at(day(1)).set_op("k", True)).watermark("p", day(1)))
        self.keelctl("checkpoint", "create")
        flushed(owner, owner.batch().watermark("p", day(7)))

        async def overtaken(*args):
            safe = await safe_watermark(*args)
            self.keelctl("checkpoint", "rollback", 1, "--yes")
            self.assertRaises(Fenced, owner.flush)  # another call gets the client's one report
            return safe

        with mock.patch("keelstate._keyspace.safe_watermark", overtaken), self.fails("rolled_back"):
            job.advance_watermark()
        self.assertEqual((job.advance_watermark(), window.get("k")), (day(1), True))


class OthersPartitions(ClusterTest):
    def test_a_partition_of_other_key_groups_takes_no_record(self):
        owner, total = self.space.job("j").acquire_share(0, 2), self.space.reducing("s", "sum", INT64)
        owner.declare_partitions({"east": range(64, 128)})
        owner.declare_partitions({"west": range(64)})
        owner.reload()
        with self.fails("invalid_argument", "was declared for", InvalidArgument):
            owner.batch().record("east", 3, total.add_op("b", 1)).commit()
        owner.reload()
        owner.forget_partitions("east")
        owner.batch().record("east", 3, total.add_op("b", 1)).commit()
        self.assertEqual(total.get("b"), 1)
