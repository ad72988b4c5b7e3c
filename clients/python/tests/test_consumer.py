"""What can be said about a Kafka consumer without a broker, and without the extra."""

import sys
from datetime import UTC, datetime, timedelta
from unittest import mock

from keelstate import INT64, TTL, InvalidArgument, Partition, PreconditionFailed
from keelstate._spans import Span, parse_span, tile
from keelstate.kafka import Consumer
from keelstate.v1 import state_pb2 as pb
from support import ClusterTest, golden


class WithoutKafka(ClusterTest):
    def consumer(self, **options):
        return Consumer(self.space, **{"brokers": self.endpoints, "topic": "t", "group": "g",
                                       "on_record": print, **options})

    def test_the_extra_is_named(self):
        with mock.patch.dict(sys.modules, greenlet=None), self.assertRaisesRegex(ImportError, r"\[kafka\]"):
            self.consumer().run()

    def test_bad_consumer_settings(self):
        async def later(record):
            pass

        timers = self.space.event_timers("ends")
        for field, value in (
                ("brokers", ""), ("topic", ""), ("on_record", later), ("idle", 5), ("start", {0: -1}),
                ("lateness", timedelta(seconds=-1)), ("on_timer", {"ends": print}),
                ("on_timer", {timers: print, timers.namespace("n"): print}), ("config", {"group.id": "g"}),
                ("config", {"enable.auto.commit": True}), ("config", {"topic.auto.offset.reset": "latest"})):
            with self.subTest(value), self.fails("invalid_argument", f": {field}: ", InvalidArgument):
                self.consumer(**{field: value})

    def test_a_span_has_the_bytes_of_go(self):
        data = bytes.fromhex(golden("owner", "span.txt")["span"])
        span = Span(32, 300, 2**64 - 1, 2**40, 2**41, 2**41 - 5, 2**41 + 5, True, True, "orders-3", "id",
                    "pid 7")
        self.assertEqual((parse_span(data), span.encode()), (span, data))
        data = bytes.fromhex(golden("owner", "span.txt")["full"])
        span = span._replace(epoch=200, timers=(7, 300))
        self.assertEqual((parse_span(data), span.encode()), (span, data))
        for damaged in data + b"\0", *(data[:size] for size in range(len(data))):
            with self.fails("corrupt"):
                parse_span(damaged)
        with self.fails("format_version"):
            parse_span(b"\2" + data[1:])

    def test_tiles_have_the_highest_offset(self):
        self.assertEqual(tile([Span(0, 8, 1, 10), Span(4, 8, 2, 20)], [2], 8),
                         ([Span(0, 2, 1, 10), Span(2, 4, 0, 10), Span(4, 8, 2, 20)], False))
        self.assertEqual([tile([span], [], 8)[1] for span in (Span(4, 8), Span(0, 4))], [False, True])

    def test_spans_hold_the_watermark_back(self):
        def at(seconds):
            return datetime.fromtimestamp(seconds, UTC)

        def store(lo, hi, offset, watermark, reached):
            span = Span(lo, hi, 1, offset, watermark, reached, partition="t-0").encode()
            mutation = pb.Mutation(op=pb.MUTATION_OP_SPAN, state=job._id, key_group=lo, value=span)
            self.client.batch().add(mutation).commit()

        self.space.value("v", INT64, ttl=TTL(timedelta(hours=1), event_time=True))
        job, groups = self.space.job("j"), range(self.client.key_groups())
        store(0, 1, 7, 9001, 5001)
        self.assertIsNone(job.advance_watermark())
        for shard in self.client._api.router.topology.layout.spans:
            store(max(shard.lo, 1), shard.hi, 8, 8001, 6001)
        self.assertEqual(job.partitions(), [Partition("t-0", groups, 7, at(8), False)])
        with self.fails("precondition_failed", "has not reached", PreconditionFailed):
            self.space.advance_watermark(at(6))
        self.assertEqual([job.watermark(), job.advance_watermark(), self.space.watermark()], [at(5)] * 3)
