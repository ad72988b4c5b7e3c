"""Splits, merges and rollbacks while batches are open or a scan is under way."""

import json

from keelstate import INT64, InvalidArgument, OutcomeUnknown
from keelstate._parts import Content, cut
from keelstate._topology import Layout, Span
from keelstate.v1 import jobs_pb2
from keelstate.v1 import state_pb2 as pb
from support import NodeTest, until
from tap import LOSE_ANSWER, LOSE_REQUEST, PASS, Tap, break_scans_after_a_page, refusal

KEYS = [f"key {n}" for n in range(40)]


class Reshape(NodeTest):
    def setUp(self):
        super().setUp()
        self.tap, self.started = Tap(self), []
        self.sums, self.order = self.space.reducing("s", "sum", INT64), self.space.list("l", INT64)

    def start(self, count, verdict):
        """Start batches over all shards, and wait until their requests have met their fate."""
        self.tap.rule = verdict if callable(verdict) else lambda request: verdict
        for n in range(len(self.started), len(self.started) + count):
            pairs = [(key, n) for key in KEYS]
            self.started.append(
                self.client.batch().add(self.sums.add_many_op(pairs), self.order.add_many_op(pairs)).start())
        last = self.client._api.writer._session.sequence
        until(lambda: {r.sequence for _, _, r in self.tap.requests} >= {last - 1, last})

    def spans(self):
        return self.client._api.router.topology.layout.spans

    def reshape(self, *command):
        """Return once the client, whose lanes are silent, has followed."""
        before = self.spans()
        self.keelctl("shard", *command)
        until(lambda: self.spans() != before)

    def check(self):
        for pending in self.started:
            ordinals = [n for part in pending.wait().parts for n in part.ordinals]
            self.assertEqual(sorted(ordinals), list(range(2 * len(KEYS))))
        numbers = list(range(len(self.started)))
        self.assertEqual(self.sums.get_many(KEYS), [sum(numbers)] * len(KEYS))
        self.assertEqual([self.order.get(key) for key in KEYS], [numbers] * len(KEYS))

    def test_split_with_lost_answers_and_requests(self):
        self.start(8, lambda request: LOSE_ANSWER if request.sequence <= 8 else LOSE_REQUEST)
        until(lambda: len(self.tap.lost_answers) >= 8)
        self.reshape("split", 1)
        self.tap.heal()
        self.check()
        self.assertEqual([[part.replayed for part in pending.wait().parts] for pending in self.started],
                         [[True] * 3] * 4 + [[False] * 3] * 4)

    def test_split_keeps_the_patience_that_a_quota_has_given(self):
        writer = self.client._api.writer

        def lanes(read):
            with self.client._api.router.lock:
                return [read(lane) > 0 for lane in writer._lanes.values()]

        self.start(1, refusal("overloaded", field="quota", retryable=True))
        until(lambda: lanes(lambda lane: lane._throttled_until) == [True] * 2)
        self.tap.heal()
        self.check()
        self.start(1, LOSE_REQUEST)
        self.reshape("split", 1)
        until(lambda: len(writer._lanes) == 3)
        self.assertEqual(lanes(lambda lane: lane.renewed), [True] * 3)
        self.tap.heal()
        self.check()

    def test_merge_of_shards_that_are_not_equally_far(self):
        self.start(6, lambda r: LOSE_ANSWER if r.shard == 2 or r.sequence <= 4 else LOSE_REQUEST)
        until(lambda: len(self.tap.lost_answers) >= 8)
        self.tap.rule = lambda request: LOSE_REQUEST
        self.reshape("merge", 1, 2)
        epoch = self.client._api.router.topology.epochs[self.spans()[0].shard]
        self.tap.heal()
        self.check()
        merged = [r for _, _, r in self.tap.requests if r.epoch == epoch]
        self.assertEqual({r.sequence for r in merged}, set(range(1, 13)))
        self.assertTrue(all(r.floor == r.sequence for r in merged), "a write has passed a gate")

    def test_pieces_of_a_split_meet_again_in_a_merge(self):
        self.start(5, LOSE_REQUEST)
        self.reshape("split", 1)
        left, right, _ = self.spans()
        self.tap.heal(lambda request: LOSE_ANSWER if request.shard == right.shard else LOSE_REQUEST)
        until(lambda: sum(not answer.HasField("error") for answer in self.tap.lost_answers) >= 5)
        self.reshape("merge", left.shard, right.shard)
        self.tap.heal()
        self.start(2, PASS)
        self.check()

    def test_an_atomic_batch_that_a_split_divides(self):
        keys = [key for key in KEYS if self.space.key_group(key) < 64]
        self.tap.rule = lambda request: LOSE_ANSWER if request.sequence == 1 else LOSE_REQUEST
        applied, lost = (self.client.batch().add(self.sums.add_many_op((k, n) for k in keys)).atomic().start()
                         for n in (1, 100))
        until(lambda: self.tap.lost_answers and len(self.tap.requests) >= 2)
        self.reshape("split", 1)
        self.tap.heal()
        self.assertTrue(applied.wait().parts[0].replayed)
        with self.fails("invalid_argument", "different shards", InvalidArgument):
            lost.wait()
        self.assertEqual(self.sums.get_many(keys), [1] * len(keys))

    def test_every_piece_keeps_the_ownership(self):
        ownership = jobs_pb2.Ownership(job=1, worker=2, token=3)
        groups = [3, 0, 2]
        content = Content([pb.Mutation(key_group=group, follows=9).SerializeToString() for group in groups],
                          groups, pb.WriteRequest(ownership=ownership).SerializeToString())
        (whole,) = cut(content, Layout([Span(1, 0, 4)], 4))
        pieces = whole.recut(Layout([Span(1, 0, 2), Span(2, 2, 4)], 4))
        self.assertEqual([pb.WriteRequest.FromString(piece.encoded) for piece in pieces], [
            pb.WriteRequest(ownership=ownership, mutations=[
                pb.Mutation(ordinal=ordinal, key_group=group, follows=9) for ordinal, group in share])
            for share in ([(1, 0)], [(0, 3), (2, 2)])])

    def test_a_rollback_is_reported_once_and_undone_writes_are_not_repeated(self):
        idle = self.connect()
        idle.batch().add(self.sums.add_op("idle", 1)).commit()
        number = json.loads(self.keelctl("checkpoint", "create", "-o", "json"))["number"]
        self.tap.requests.clear()
        self.start(2, LOSE_ANSWER)
        until(lambda: len(self.tap.lost_answers) >= 4)
        self.keelctl("checkpoint", "rollback", number, "--yes")
        self.tap.heal()
        self.client.flush()
        with self.fails("rolled_back"):  # no write applies before the caller knows
            self.client.batch().add(self.sums.add_op("early", 1)).commit()
        self.client.batch().add(self.sums.add_op("late", 1)).commit()
        for pending in self.started:
            with self.fails("rolled_back", kind=OutcomeUnknown):
                pending.wait()
        self.sums.add("late", 1)
        with self.fails("rolled_back"):
            idle.batch().add(self.sums.add_op("idle", 1)).commit()
        idle.batch().add(self.sums.add_op("idle", 10)).commit()
        self.assertEqual({item.key: item.value for item in self.sums.scan()}, {"idle": 11, "late": 2})

    def test_a_scan_resumes_across_splits_and_merges(self):
        self.client.batch().add(self.order.add_many_op((key, n) for key in KEYS for n in (1, 2))).commit()
        expected = list(self.order.scan())
        self.enterContext(break_scans_after_a_page(3))
        scan = self.order.scan(limit=len(expected) - 1)
        found = [next(scan) for _ in range(31)]
        self.assertIn(found[-1].key_group, range(32, 64))  # beyond the left half of the split
        self.keelctl("shard", "split", 1)
        found += [next(scan) for _ in range(4)]
        self.keelctl("shard", "merge", 3, 2)
        self.assertEqual(found + list(scan), expected[:-1])

    def test_a_rollback_ends_a_scan(self):
        number = json.loads(self.keelctl("checkpoint", "create", "-o", "json"))["number"]
        self.client.batch().add(self.sums.add_many_op((key, 1) for key in KEYS)).commit()
        scan = self.sums.scan()
        next(scan)
        self.keelctl("checkpoint", "rollback", number, "--yes")
        with self.fails("rolled_back"):
            list(scan)
        self.assertEqual(list(self.sums.scan()), [])
