"""Consumers that stop, share a job, or live through changes of the cluster."""

import json
import signal
import sys
import threading
from unittest import mock

from broker import KafkaTest
from keelstate import STRING, Error
from keelstate.kafka import Problem
from keelstate.v1 import state_pb2 as pb
from support import NodeTest, until

KEYS = [f"k{n}" for n in range(20)]


class Workers(KafkaTest):
    def test_ctrl_c_stores_what_was_done(self):
        def note(record):
            self.add_up(record)
            seen.append(record.kafka.offset())
            if len(seen) == 10:
                signal.raise_signal(signal.SIGINT)

        inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGINT, inherited)
        seen = []
        self.create()
        self.produce([(key, 1) for key in KEYS * 20])
        self.failure(SystemExit, on_record=lambda record: sys.exit(self.add_up(record)))
        with self.assertRaises(KeyboardInterrupt):
            self.consumer(on_record=note).run()
        self.assertEqual({(span.next, span.label) for span in self.spans()}, {(len(seen), "")})
        self.start(on_record=note)
        self.eventually(self.offsets, [400])
        self.assertEqual((sorted(seen), self.totals()), (list(range(400)), dict.fromkeys(KEYS, 20)))

    def test_a_cluster_that_is_away_at_the_start_is_waited_for(self):
        self.create()
        self.produce([("k", 1)])
        with mock.patch.object(type(self.space), "job", side_effect=[Error("unavailable", ""), self.job]):
            self.start()
            self.eventually(self.offsets, [1])

    def test_a_second_job_takes_neither_the_topic_nor_the_timers_by_mistake(self):
        timers = {self.space.event_timers("ends"): id}
        self.create()
        self.produce([("k", 1), ("k", "bad")])
        self.failure(Problem, "offset 1", on_timer=timers)
        self.failure(Error, "has applied the topic", group="my job")
        self.failure(Error, "in other_groups", group="my job", start={0: 0}, other_groups=["a third"])
        second = {"group": "my job", "other_groups": [self.name]}
        self.failure(Error, "fires the timers 'ends'", **second, on_timer=timers)
        self.failure(Problem, "job reset .* 'my job' ", **second)

    def test_a_copy_of_the_job_in_the_same_group_is_reported(self):
        def held():
            return len({span.partition for span in self.spans() if span.label})

        self.create(2)
        self.start()
        self.eventually(held, 2)
        self.start(space=self.client.keyspace(self.name + "-copy", STRING))
        self.eventually(held, 1)
        with (self.assertLogs("keelstate", "WARNING") as logs,
              mock.patch("keelstate._consume.neighbours._DESERTED_SECONDS", 0)):
            until(lambda: "uses the same consumer group" in str(logs.output))

    def test_two_workers_share_their_keys(self):
        def note(record):
            threads[record.kafka.partition()] = threading.get_ident()
            self.add_up(record)

        def feed():
            for partition in 0, 1:
                self.produce([(key, 1) for key in KEYS * 10], partition)
                ends[partition] += 200
            return len(set(threads.values()))

        threads, ends = {}, [0, 0]
        self.create(2)
        first = self.start(on_record=note)
        self.eventually(feed, 1)
        self.start(on_record=note)
        self.eventually(feed, 2)
        feed()
        self.stop(first)
        self.eventually(self.offsets, ends)
        self.assertEqual(self.totals(), dict.fromkeys(KEYS, sum(ends) // 20))


class Changes(KafkaTest, NodeTest):
    def test_a_worker_follows_splits_merges_and_rollbacks(self):
        self.create()
        self.start()
        self.produce([(key, 1) for key in KEYS * 10])
        self.eventually(self.offsets, [200])
        number = json.loads(self.keelctl("checkpoint", "create", "-o", "json"))["number"]
        changes = "shard split 1", "shard merge 3 2", f"checkpoint rollback {number} --yes"
        for rounds, command in enumerate(changes, 2):
            self.keelctl(*command.split())
            self.produce([(key, 1) for key in KEYS * 10])
            self.eventually(self.offsets, [200 * rounds])
            self.assertEqual(self.totals(), dict.fromkeys(KEYS, 10 * rounds))

    def test_a_replaced_worker_stores_nothing(self):
        def replaced(record):
            self.add_up(record)
            if record.kafka.offset() == 0:
                self.threads.submit(overtake).result()

        def overtake():
            self.client.batch().add(*[
                pb.Mutation(op=pb.MUTATION_OP_SPAN, state=self.job._id, key_group=span.lo, version=span.stamp,
                            value=span._replace(stamp=1, next=1).encode()) for span in self.spans()]).commit()

        self.create()
        self.produce([("k", 100), ("k", 1)])
        self.start(on_record=replaced)
        self.eventually(self.offsets, [2])
        self.assertEqual(self.totals(), {"k": 1})

    def test_an_offset_beyond_the_end_is_not_for_the_handler(self):
        self.create()
        self.produce([("k", 1), ("k", "bad")])
        self.failure(Problem, "offset 1")
        self.keelctl("job", "reset", self.name, self.name, f"{self.name}-0", "--offset", 20, "--yes")
        self.failure(Problem, r"offset 20: .*only the offsets \[0, 2\)", on_problem=id)
