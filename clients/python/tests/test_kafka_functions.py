"""What the functions of a consumer see, and what they may do."""

import asyncio
from contextlib import suppress
from contextvars import copy_context
from datetime import UTC, datetime, timedelta
from unittest import mock

from broker import KafkaTest
from keelstate import BYTES, INT32, INT64, STRING, TTL, Bounds, InvalidArgument, aio
from keelstate._consume.store import Store
from keelstate.kafka import FunctionFailed


def at(seconds):
    return datetime.fromtimestamp(seconds, UTC)


class Functions(KafkaTest):
    def test_handles_answer_as_they_do_outside(self):
        recent, index = self.space.list("recent", INT64), self.space.map("index", INT64, INT64)
        sums, most = self.space.reducing("sum", "sum", INT64), self.space.reducing("most", "max", INT64)
        total = self.connect().keyspace(self.name, STRING).value("total", INT64)
        total.set("shared", 7)

        def step(key, n):
            old = index.contains(key, n % 4), index.get(key, 1), total.namespace("").get(key), sums.get(key)
            self.client.commit(recent.add_op(key, n), recent.keep_last_op(key, 3), sums.add_op(key, n))
            self.client.batch().add(most.add_op(key, n % 5), index.put_op(key, n % 4, n % 3 or None)).commit()
            total.namespace("" if n % 2 else None).set(key, n)
            if n % 7 == 6:
                self.client.commit(index.remove_range_op(key, Bounds(start=2)), index.remove_op(key, 1),
                                   sums.clear_op(key), total.clear_op(key))
            reads = self.client.read_batch()
            both = reads.add(total.get_many_op(["shared", key]))
            reads.run()
            return (old, both.get(), total.get("shared"), recent.get(key), recent.last(key, 2),
                    sums.get(key), most.get(key), list(index.items(key)), index.get(key, 2))

        seen, keys, wanted = {}, [f"k{n}" for n in range(12)], [step("outside", n) for n in range(16)]
        self.create()
        self.produce([(key, n) for n in range(16) for key in keys])
        self.start(on_record=lambda r: seen.update({(r.key, r.value): step(r.key, r.value)}))
        self.eventually(self.offsets, [192])
        for key in keys:
            self.assertEqual([seen[key, n] for n in range(16)], wanted)
        self.assertEqual(step("k0", 16), step("outside", 16))

    def test_a_function_reads_all_pages(self):
        long = self.space.list("long", INT64)
        long.update("k", range(9000))

        def extend(record):
            long.add("k", *range(9000, 11_000))
            self.assertEqual(long.get("k"), list(range(11_000)))
            self.assertEqual(long.last("k", 10_500), list(range(500, 11_000)))

        self.create()
        self.produce([("k", 1)])
        self.start(on_record=extend)
        self.eventually(lambda: long.last("k", 1), [10_999])

    def test_the_keys_of_a_poll_share_their_reads(self):
        read = self.enterContext(mock.patch.object(Store, "read", autospec=True, side_effect=Store.read))
        self.create()
        self.produce([(f"k{n % 200}", 1) for n in range(3000)])
        self.start()
        self.eventually(self.offsets, [3000])
        self.assertEqual(self.totals(), {f"k{n}": 15 for n in range(200)})
        self.assertGreater(max(len(call.args[1]) for call in read.call_args_list), 10)

    def test_a_conflict_runs_the_function_again(self):
        log = self.space.list("log", INT64)
        others = [log.add_op("k", 5), self.total.set_op("k", 100), self.total.set_op("k", 50)]

        def disturbed(record):
            self.total.set("k", (self.total.get("k") or 0) + sum(log.get("k")) + record.value.pop())
            if others:
                self.threads.submit(self.client.commit, others.pop()).result()

        self.create()
        self.produce([("k", 1)])
        with self.assertLogs("keelstate", "WARNING") as logs:
            self.start(on_record=disturbed, decode=lambda data: [int(data)])
            self.eventually(self.offsets, [1])
        self.assertIn("another thread writes a key", str(logs.output))
        self.assertEqual(self.totals(), {"k": 106})

    def test_a_batch_from_the_thread_of_a_function_is_reported(self):
        def delegate(record):
            batch = self.client.batch().add(self.total.set_op("other", 1), self.total.set_op(record.key, 1))
            self.threads.submit(batch.commit).result()

        self.create()
        self.produce([("k", 1)])
        with self.assertLogs("keelstate", "WARNING") as logs:
            self.start(on_record=delegate)
            self.eventually(self.offsets, [1])
        self.assertIn("another thread writes a key", str(logs.output))

    def test_a_function_is_not_blamed_for_reads_that_a_writer_came_between(self):
        credit = self.space.value("credit", INT64)

        def audit(record):
            if (debit := self.total.get("k")) is None:
                both = self.total.set_op("k", 5), credit.set_op("k", 5)
                self.threads.submit(self.client.commit, *both).result()
            self.assertEqual(credit.get("k"), debit)

        self.create()
        self.produce([("k", 1)])
        self.start(on_record=audit)
        self.eventually(self.offsets, [1])

    def test_the_records_before_a_failure_are_stored(self):
        def divide(record):
            self.add_up(record)
            return 1 / record.value

        self.create()
        self.produce([("a", 1), ("b", 2), ("c", 0), ("a", 3), ("d", 9 << 20)])
        failure = self.failure(FunctionFailed, "partition 0, offset 2", on_record=divide)
        self.assertIsInstance(failure.__cause__, ZeroDivisionError)
        self.assertEqual((self.totals(), self.offsets()), ({"a": 1, "b": 2}, [2]))
        blobs = self.space.value("blob", BYTES)
        self.failure(FunctionFailed, "offset 4: the cluster refuses.*too_large",
                     on_record=lambda record: blobs.set(record.key, bytes(record.value)))
        self.assertEqual((blobs.get("a"), self.offsets()), (bytes(3), [4]))

    def test_what_cannot_take_part_is_refused(self):
        write, owner = self.total.set_op("k", 1), self.space.job("other").acquire()
        join, timers = self.space.join("join", "inner", INT64, INT64), self.space.event_timers("ends")
        later = aio.Client(self.endpoints)
        self.addCleanup(lambda: asyncio.run(later.close()))
        self.create()
        self.produce([("k", 1)])
        for text, misuse in {
            "only under the key": lambda: self.total.set("other", 1),
            "without a condition": lambda: self.total.compare_and_set("k", None, 1),
            "or an Owner": lambda: owner.batch().add(write).commit(),
            "cannot use a join": lambda: join.joiner(print).add(join.left("k", 1)),
            "would never fire": lambda: timers.set("k", at(1)),
            "keelstate.aio": lambda: asyncio.run(later.commit(write)),
            "a thread": lambda: self.threads.submit(copy_context().run, self.client.commit, write).result(),
        }.items():
            def ignore(record):
                with suppress(InvalidArgument):
                    misuse()

            self.failure(FunctionFailed, text, on_record=ignore)
        self.assertEqual((self.totals(), self.offsets()), ({}, [0]))

    def test_integer_keys_and_tombstones(self):
        seen = []
        self.create()
        self.produce([(b"\xff\xff\xff\xfe", "v"), (b"\0\0\1\0", None)])
        self.start(space=self.client.keyspace(self.name + "2", INT32), decode=None, on_record=seen.append)
        self.eventually(lambda: {record.key: record.value for record in seen}, {-2: b"v", 256: None})

    def test_timers_follow_the_slowest_partition(self):
        ends, soon = self.space.event_timers("ends"), self.space.processing_timers("soon")
        fired = self.space.list("fired", INT64, ttl=TTL(timedelta(hours=1), event_time=True))

        def on_record(record):
            ends.namespace("n").set(record.key, record.time)
            soon.set(record.key, record.time)

        def on_end(timer):
            fired.add(timer.key, int(timer.time.timestamp()))
            if timer.time == at(10):
                ends.set(timer.key, at(15))
                ends.namespace(timer.namespace).delete(timer.key, at(20))

        def on_soon(timer):
            self.total.set(timer.key, (self.total.get(timer.key) or 0) + 1)

        job = dict(on_record=on_record, on_timer={ends: on_end, soon: on_soon}, lateness=timedelta(seconds=1))
        self.create(2)
        self.produce([("a", 0, seconds) for seconds in (10, 20, 30, 40, 50)], partition=1)
        self.produce([("b", 0, 35)])
        patient = self.start(**job, idle=timedelta(hours=1))
        self.eventually(lambda: (fired.get("a"), self.totals()), ([10, 15, 30], {"a": 5, "b": 1}))
        self.stop(patient)
        self.assertEqual(self.job.watermark(), at(34))
        self.failure(FunctionFailed, "ends, key '[ab]'.*still set", on_timer={ends: int}, idle=timedelta(0))
        self.start(**job)
        self.eventually(lambda: (fired.get("a"), fired.get("b")), ([10, 15, 30, 40], [35]))
        self.eventually(lambda: (self.space.watermark() or at(0)) >= at(34), True)
