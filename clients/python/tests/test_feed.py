"""The change feed."""

import dataclasses
import json
from contextlib import closing
from datetime import datetime, timedelta, UTC
from unittest import mock

from keelstate import (BYTES, FLOAT64, INT64, JSON, TTL, Bounds, Codec, CursorExpired, Feed, InvalidArgument,
                       PreconditionFailed)
from keelstate._connection import Attempt
from keelstate._cursor import parse_cursor
from support import ClusterTest, NodeTest, until
from tap import break_scans_after_a_page

KEYS = [f"key {n}" for n in range(40)]


class FeedTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.log = self.space.list("log", INT64, feed=Feed())
        self.copy, self.resets, self.cursor = {}, 0, None

    def watch(self, state=None, **options):
        return self.enterContext(closing((state or self.log).watch(**options)))

    def append(self, number):
        self.client.batch().add(self.log.add_many_op((key, number) for key in KEYS)).commit()

    def take(self, pages):
        """Apply the next page to the copy."""
        page = next(pages)
        for change in page.changes:
            if change.op == "reset":
                self.resets += 1
                for key in KEYS:
                    if self.space.key_group(key) == change.key_group:
                        self.copy.pop(key, None)
            else:
                self.assertEqual(change.op, "append")
                self.copy.setdefault(change.key, []).append(change.value)
        self.cursor = page.cursor
        return page

    def follow(self, pages, last):
        while sum(values[-1] == last for values in self.copy.values()) < len(KEYS):
            self.take(pages)
        self.assertEqual(self.copy, {key: list(range(last + 1)) for key in KEYS})

    def retained(self, state, **options):
        changes = []
        for page in self.watch(state, **options):
            changes += page.changes
            if page.caught_up:
                return changes


class Feeds(FeedTest):
    def test_starts(self):
        self.append(0)
        first = next(now := self.watch())
        self.assertEqual((first.changes, first.caught_up), ([], True))
        self.append(1)
        self.copy = {key: [0] for key in KEYS}
        self.follow(now, 1)
        for options, values, timed in (
                ({"cursor": first.cursor}, [1], True), ({"cursor": self.cursor}, [], True),
                ({"start": "oldest"}, [0, 1], True), ({"start": "content"}, [0, 1], False)):
            changes = self.retained(self.log, **options)
            self.assertEqual(sorted((c.key, c.value, c.time is not None) for c in changes),
                             sorted((key, n, timed) for key in KEYS for n in values), options)
        half = self.client.share(1, 2)
        self.assertCountEqual([c.key for c in self.retained(self.log, cursor=first.cursor, key_groups=half)],
                              [key for key in KEYS if self.space.key_group(key) in half])

    def test_operations(self):
        stock = self.space.map("m", INT64, INT64, feed=Feed(), ttl=TTL(timedelta(hours=1))).namespace("n")
        self.client.commit(stock.put_all_op("k", {1: 5, 2: None}), stock.remove_op("k", 1),
                           stock.remove_range_op("k", Bounds(after=-1, through=3)), stock.clear_op("k"))
        changes = self.retained(stock, start="oldest")
        self.assertEqual([(c.op, c.user_key, c.value, c.null) for c in changes], [
            ("put", 1, 5, False), ("put", 2, None, True), ("remove", 1, None, False),
            ("remove-range", None, None, False), ("clear", None, None, False)])
        self.assertEqual({(c.key, c.namespace) for c in changes}, {("k", b"n")})
        self.assertEqual(len({c.sequence for c in changes}), 1)
        self.assertEqual([n for n in range(-2, 6) if any(c.removes(n) for c in changes)], [0, 1, 2, 3])
        # The TTL counts from the later of two clocks: the shard's, which may lag, and the leader's own.
        written = changes[0].expires - timedelta(hours=1)
        self.assertLessEqual(changes[0].time, written)
        self.assertLessEqual(written, datetime.now(UTC) + timedelta(seconds=1))
        mean = self.space.aggregating("a", "mean", INT64, FLOAT64, feed=Feed())
        self.client.commit(mean.add_op("k", 1, 2), self.log.drop_first_op("k", 2),
                           self.log.keep_last_op("k", 0))
        for start in "oldest", "content":
            self.assertEqual([(c.op, c.value) for c in self.retained(mean, start=start)], [("set", 1.5)])
        self.assertEqual([(c.op, c.count) for c in self.retained(self.log, start="oldest")],
                         [("drop-first", 2), ("keep-last", 0)])

    def test_content_whose_scans_break_or_are_left(self):
        for number in range(2):
            self.append(number)
        with break_scans_after_a_page(7):
            self.assertFalse(self.take(self.watch(start="content")).partial)
            self.assertEqual(set(map(len, self.copy.values())), {2})
        with break_scans_after_a_page(1), mock.patch("keelstate._feedcontent._MAX_HELD_BYTES", 1):
            pages = self.watch(cursor=self.cursor)
            while not self.resets:
                page = self.take(pages)
            self.assertTrue(page.partial)
            self.assertEqual(min(map(len, self.copy.values())), 1)
        with break_scans_after_a_page(7):
            pages = self.watch(cursor=self.cursor)
            while not self.take(pages).caught_up:
                pass
        self.assertGreater(self.resets, 1)
        self.append(2)
        self.follow(pages, 2)

    def test_a_reader_that_resumes_after_each_page_gets_all_content_once(self):
        want = {key: list(range(1500)) for key in KEYS[:3]}
        self.client.batch().add(*(self.log.add_op(key, *values) for key, values in want.items())).commit()
        while self.copy != want:
            with closing(self.log.watch(cursor=self.cursor, start="content")) as pages:
                while not (page := self.take(pages)).changes:
                    self.assertFalse(page.caught_up)
            self.assertEqual((self.resets, page.partial), (0, False))

    def test_a_change_that_does_not_fit_is_named_and_can_be_passed(self):
        self.space.map("m", INT64, JSON, feed=Feed()).put_all("k", {1: {"n": 5}, 2: {}, 3: {"n": 6}})
        typed = self.space.map("m", INT64, Codec("json", JSON.encode, lambda data: json.loads(data)["n"]))
        for start in "oldest", "content":
            with self.fails("invalid_argument", "key 'k', user key 2 .*keep_undecodable", InvalidArgument):
                self.retained(typed, start=start)
            changes = self.retained(typed, start=start, keep_undecodable=True)
            self.assertEqual([(c.user_key, c.value, c.undecodable and c.undecodable.value) for c in changes],
                             [(1, 5, None), (2, None, b"{}"), (3, 6, None)])
        with self.fails("invalid_argument", "key 'k'.*KeyError", InvalidArgument):
            list(typed.scan())

    def test_leaving_the_loop_cancels_its_reads(self):
        calls, begin = [], Attempt.begin
        with mock.patch.object(Attempt, "begin", lambda *a: calls.append(begin(*a)) or calls[-1]):
            next(pages := self.watch())
            self.log.add("a", 1)
            for _ in pages:
                if calls and not calls[-1].done():
                    break
            pages.close()
        until(lambda: any(call.cancelled() for call in calls))

    def test_retention_ends_a_cursor_behind_it(self):
        blobs = self.space.value("blobs", BYTES, feed=Feed(max_bytes=1 << 20))
        behind = next(self.watch(blobs)).cursor
        for _ in range(30):
            blobs.set("a", bytes(50 << 10))
        current = next(self.watch(blobs)).cursor

        def expired():
            try:
                self.retained(blobs, cursor=behind)
            except CursorExpired:
                return True

        until(expired)
        with self.fails("cursor_expired", "retention.*start again", CursorExpired):
            self.retained(blobs, cursor=behind)
        blobs.clear("a")
        self.assertEqual([c.op for c in self.retained(blobs, cursor=current)], ["clear"])

    def test_the_first_cursor_from_oldest_has_a_place_in_every_shard(self):
        self.append(0)
        self.take(self.watch(start="oldest"))
        self.follow(self.watch(cursor=self.cursor), 0)

        brief = self.space.value("brief", INT64, feed=Feed(timedelta(seconds=1)))
        first = next(self.watch(brief, start="oldest")).cursor
        self.client.batch().add(brief.set_many_op((key, 1) for key in KEYS)).commit()

        def expired(key):
            group = self.space.key_group(key)
            try:
                self.assertTrue(self.retained(brief, cursor=first, key_groups=range(group, group + 1)))
            except CursorExpired:
                return True

        for key in min(KEYS, key=self.space.key_group), max(KEYS, key=self.space.key_group):
            until(lambda: expired(key))

    def test_an_outage_is_named(self):
        begin, last = Attempt.begin, self.client.key_groups() - 1
        self.take(pages := self.watch())
        span = self.client._api.router.topology.layout.find(last)

        def misdirect(attempt, method, request, reply):
            if method == "State/Read" and request.shard == span.shard:
                request.shard = 1000
            return begin(attempt, method, request, reply)

        with mock.patch.object(Attempt, "begin", misdirect):
            until(lambda: span.shard in [outage.shard for outage in self.take(pages).outages])
            page = self.take(pages)
            outage = page.outages[-1]
            self.assertEqual((page.caught_up, outage.key_groups, outage.error.reason),
                             (False, range(span.lo, span.hi), "no_such_shard"))
            self.append(0)
        while not (page := self.take(pages)).caught_up:
            pass
        self.assertEqual(page.outages, [])
        self.follow(pages, 0)

    def test_a_late_write_that_a_shorter_ttl_had_expired(self):
        def at(second):
            return datetime.fromtimestamp(second, UTC)

        self.space.value("v", INT64, ttl=TTL(timedelta(seconds=10), event_time=True))
        self.space.advance_watermark(at(100))
        value = self.space.value("v", INT64, ttl=TTL(timedelta(hours=1), event_time=True), feed=Feed())
        for second in 90, 91:
            value.at(at(second)).set(str(second), second)
        self.assertEqual(value.watermark(), at(100))
        copy = [c.value for c in self.retained(value, start="oldest") if c.expires > at(100)]
        self.assertEqual((copy, [item.value for item in value.scan()]), ([91], [91]))

    def test_refusals(self):
        cursor = next(self.watch(key_groups=range(2))).cursor
        foreign = str(dataclasses.replace(parse_cursor(cursor), cluster=b"other"))
        for text, call in (
            ("cursor: .*pass a whole cursor", lambda: next(self.watch(cursor=cursor[:-1]))),
            ("cursor: it is of another cluster; check", lambda: next(self.watch(cursor=foreign))),
            ("key_groups: the cursor is of", lambda: next(self.watch(cursor=cursor, key_groups=range(3)))),
            ("start: ", lambda: next(self.watch(start="newest"))),
            ("feed.max_age: ", lambda: Feed(timedelta(0))),
            ("feed.max_bytes: ", lambda: Feed(max_bytes=5)),
            ("feed: ", lambda: self.space.list("log", INT64, feed=True)),
        ):
            with self.fails("invalid_argument", text, InvalidArgument):
                call()
        self.space.list("log", INT64, feed=Feed(timedelta(hours=1)))  # this keeps cursors
        self.assertEqual(self.retained(self.log, cursor=cursor), [])
        self.space.remove_feed("log")
        with self.fails("precondition_failed", "no change feed", PreconditionFailed):
            next(self.watch())
        self.space.list("log", INT64, feed=Feed())
        with self.fails("cursor_expired", "switched off.*start again", CursorExpired):
            next(self.watch(cursor=cursor))


class FeedsAndShards(FeedTest, NodeTest):
    def test_split_merge_and_rollback(self):
        self.append(0)
        self.follow(pages := self.watch(start="content"), 0)
        oldest = self.cursor
        for number, command in enumerate((("split", 1), ("merge", 3, 2)), 1):
            self.keelctl("shard", *command)
            self.append(number)
            self.follow(pages, number)
        self.copy = {key: [0] for key in KEYS}
        self.follow(self.watch(cursor=oldest), 2)

        self.keelctl("checkpoint", "rollback",
                     json.loads(self.keelctl("checkpoint", "create", "-o", "json"))["number"], "--yes")
        for stale in pages, self.watch(cursor=self.cursor):
            with self.fails("cursor_expired", "rolled back", CursorExpired):
                while True:
                    self.take(stale)
