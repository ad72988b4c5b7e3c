"""A consumer and what can happen to its topic."""

import os
from contextlib import closing
from unittest import mock

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import NewPartitions

from broker import ADMIN, BROKER, QUICK, KafkaTest, results
from keelstate import Error, InvalidArgument
from keelstate._consume.topic import Topic
from keelstate.kafka import Problem


class Topics(KafkaTest):
    def test_bad_records_stop_or_are_reported(self):
        self.create()
        self.produce([("k", 1), (None, 1), ("k", "x"), (b"\xff", 1), ("k", None), ("k", 9999), ("k", 2000)])
        problem = self.failure(Problem, "offset 1: .*keelctl job reset .* --offset 2")
        self.assertEqual((problem.value, self.offsets()), (b"1", [1]))
        causes = {}
        self.start(on_problem=lambda problem: causes.update({problem.offset: problem.cause}),
                   time=lambda record: record.time.replace(year=record.value, day=1))
        self.eventually(self.totals, {"k": 2001})
        self.assertEqual(causes, {1: "no_key", 2: "decode", 3: "decode", 4: "decode", 5: "time"})

    def test_only_committed_transactions_count(self):
        def committed():
            (group,) = results(ADMIN.list_consumer_group_offsets([ConsumerGroupTopicPartitions(self.name)]))
            return [at.offset for at in group.topic_partitions]

        self.create()
        producer = Producer({"bootstrap.servers": BROKER, "transactional.id": self.name})
        producer.init_transactions()
        producer.begin_transaction()
        self.produce([("k", 100)], producer=producer)
        producer.abort_transaction()
        producer.begin_transaction()
        self.produce([("k", 1)], producer=producer)
        worker = self.start()
        self.eventually(self.offsets, [2])
        producer.commit_transaction()
        self.eventually(self.offsets, [4])
        self.stop(worker)
        self.assertEqual(self.totals(), {"k": 1})
        self.eventually(committed, [4])

    def test_the_gaps_of_a_compacted_topic_are_no_problem(self):
        def compacted():
            fillers.append(("filler", 0))
            self.produce(fillers[-1:])  # the newest segment is never compacted
            reader.assign([TopicPartition(self.name, 0, 0)])
            return reader.poll(60).offset() > 0

        self.create(1, {"cleanup.policy": "compact", "segment.ms": "50", "min.cleanable.dirty.ratio": "0"})
        self.produce([("a", 1), ("b", 2), ("a", 3), ("a", 4)])
        fillers = []
        with closing(Consumer({"bootstrap.servers": BROKER, "group.id": "reader", **QUICK})) as reader:
            self.eventually(compacted, True)
        self.start()
        self.eventually(self.offsets, [4 + len(fillers)])
        self.assertEqual(self.total.get("b"), 2)

    def test_retention_and_recreation_are_reported(self):
        self.create()
        self.produce([("k", 1000), ("k", 1), ("k", "bad"), ("k", 10)])
        self.failure(InvalidArgument, "from 0 to 4", start={0: 5})
        self.failure(Problem, "offset 2", start={0: 1})
        (topic,) = results(ADMIN.describe_topics(TopicCollection([self.name])))
        self.assertEqual({span.source for span in self.spans()},
                         {str(topic.topic_id).replace("+", "-").replace("/", "_")})
        results(ADMIN.delete_records([TopicPartition(self.name, 0, 3)]))
        self.failure(Problem, r"offset 2: retention .*\[3, 4\)")
        causes = set()
        self.start(on_problem=lambda problem: causes.add(problem.cause))
        self.eventually(self.offsets, [4])
        results(ADMIN.delete_topics([self.name]))
        self.create()
        self.produce([("k", 100)] * 6)
        self.eventually(self.offsets, [6])
        self.assertEqual((self.totals(), causes), ({"k": 611}, {"removed", "recreated"}))

    def test_records_of_a_newer_leader_before_the_offset_stop_the_worker(self):
        def elected(first, poll=Topic.poll):
            def with_epochs(*arguments):
                polled, error = poll(*arguments)
                return [(p, at, epoch and epoch + (at >= first), m) for p, at, epoch, m in polled], error
            return mock.patch.object(Topic, "poll", with_epochs)

        self.create()
        self.produce([("k", 1)] * 40 + [("k", "bad"), ("k", 1)])
        self.failure(Problem, "offset 40")
        with elected(1):
            problem = self.failure(Problem, "offset 40: .*--offset 1$", on_problem=id)
        with elected(40):
            self.start(on_problem=id)
            self.eventually(lambda: {(span.next, span.epoch) for span in self.spans()}, {(42, 2)})
        self.assertEqual((problem.cause, self.totals()), ("truncated", {"k": 41}))

    def test_added_partitions_are_read(self):
        self.create()
        self.produce([("k", 1)])
        self.start()
        self.eventually(self.offsets, [1])
        results(ADMIN.create_partitions([NewPartitions(self.name, 2)]))
        self.await_empty([1])
        self.produce([("k", 2)], partition=1)
        self.eventually(self.totals, {"k": 3})

    def test_settings_reach_librdkafka(self):
        self.failure(Error, "not_found: topic")
        self.failure(InvalidArgument, "no.such.setting", config={"no.such.setting": 1})
        self.create()
        self.produce([("k", 1)])
        broker, login = os.environ["KAFKA_SASL_BROKER"], {
            "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN",
            "ssl.ca.pem": os.environ["KAFKA_CERTIFICATE"],
            "sasl.username": os.environ["KAFKA_USER"], "sasl.password": os.environ["KAFKA_PASSWORD"]}
        with self.assertLogs("keelstate", "WARNING") as logs:
            self.failure(Error, "unauthenticated", brokers=broker, config=login | {"sasl.password": "wrong"})
        self.assertIn("librdkafka reports FAIL", str(logs.output))
        self.start(brokers=broker, config=login | {"partition.assignment.strategy": "range"})
        self.eventually(self.totals, {"k": 1})
