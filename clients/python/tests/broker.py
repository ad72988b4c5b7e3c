"""The broker that tests/crashtest starts for the consumer's tests. Run them with `make kafka-test`."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from keelstate import INT64
from keelstate._spans import stored_spans
from keelstate._waiting import run
from keelstate.kafka import Consumer
from support import ClusterTest, until

BROKER = os.environ["KAFKA_BROKER"]
ADMIN = AdminClient({"bootstrap.servers": BROKER})
QUICK = {"heartbeat.interval.ms": 100, "fetch.wait.max.ms": 20, "topic.metadata.refresh.interval.ms": 200}


def results(futures):
    return [future.result() for future in futures.values()]


class KafkaTest(ClusterTest):
    """The topic and the group have the name of the test. By default a worker adds up the values of a key."""

    def setUp(self):
        super().setUp()
        self.job, self.total = self.space.job(self.name), self.space.value("total", INT64)
        self.threads, self.running = self.enterContext(ThreadPoolExecutor(4)), {}

    def create(self, partitions=1, config=None):
        results(ADMIN.create_topics([NewTopic(self.name, partitions, 1, config=config or {})]))
        self.await_empty(range(partitions))

    def await_empty(self, partitions):
        def served():
            try:
                ADMIN.list_topics(self.name)  # renews the cache that list_offsets goes by
                ends = {TopicPartition(self.name, n): OffsetSpec.latest() for n in partitions}
                return all(end.offset == 0 for end in results(ADMIN.list_offsets(ends, request_timeout=1)))
            except KafkaException:
                return False

        until(served)

    def produce(self, records, partition=0, producer=None):
        """A record is a key, a value and maybe a time in seconds."""
        if producer is None:
            producer = Producer({"bootstrap.servers": BROKER, "max.in.flight": 1})
        producer.list_topics(self.name)
        errors = []
        for key, value, *seconds in records:
            producer.produce(self.name, None if value is None else str(value), key, partition,
                             timestamp=sum(seconds) * 1000, on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        self.assertEqual(errors, [None] * len(records))

    def add_up(self, record):
        self.total.set(record.key, (self.total.get(record.key) or 0) + record.value)

    def consumer(self, config=None, space=None, **options):
        usual = dict(brokers=BROKER, topic=self.name, group=self.name, on_record=self.add_up, decode=int)
        return Consumer(space or self.space, config=QUICK | (config or {}), **usual | options)

    def start(self, **options):
        consumer = self.consumer(**options)
        self.running[consumer] = self.threads.submit(consumer.run)
        self.addCleanup(self.stop, consumer)
        return consumer

    def stop(self, consumer):
        consumer.stop()
        if consumer in self.running:
            self.running.pop(consumer).result(60)

    def failure(self, kind, text="", **options):
        """Return the exception of a new worker."""
        with self.assertRaisesRegex(kind, text) as raised:
            self.running.pop(self.start(**options)).result(60)
        return raised.exception

    def eventually(self, read, wanted):
        deadline = time.monotonic() + 60
        while (got := read()) != wanted and time.monotonic() < deadline:
            for worker in self.running.values():
                if worker.done():
                    worker.result()
            time.sleep(0.02)
        self.assertEqual(got, wanted)

    def offsets(self):
        return [partition.offset for partition in self.job.partitions()]

    def totals(self):
        return {item.key: item.value for item in self.total.scan()}

    def spans(self):
        stored = run(stored_spans(self.client._api, self.job._id, time.monotonic() + 60))
        return [span for spans in stored.values() for span in spans]
