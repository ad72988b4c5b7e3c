"""Lost and refused writes on the streams."""

import subprocess
import sys
import threading
from unittest import mock

from keelstate import INT64, STRING, Fenced, OutcomeUnknown, PositionMismatch
from keelstate._link import Attempt
from keelstate._waiting import run
from keelstate.testing import Node
from keelstate.v1 import cluster_pb2
from keelstate.v1 import state_pb2 as pb
from support import NODE, ClusterTest, until
from tap import LOSE_ANSWER, LOSE_REQUEST, PASS, Tap, refusal

FORK = """
import os, signal, sys, threading
from keelstate import INT64, STRING, Client, Error

def write(value):
    with Client(sys.argv[1]) as client:
        state = client.keyspace("forked batch", STRING).value("v", INT64)
        client.batch().add(state.set_op("k", value)).commit()
        yield state.get("k")

def fork_and_write(value):
    if (child := os.fork()) == 0:
        signal.alarm(60)
        try:
            print(*write(value))
        except Error as e:
            print(e.reason, "forked" in e.message)
        os._exit(0)
    os.waitpid(child, 0)

for _ in write(1):
    fork_and_write(2)
print([thread.name for thread in threading.enumerate() if thread.name.startswith("keelstate")])
"""


class Tapped(ClusterTest):
    def setUp(self):
        super().setUp()
        self.tap, self.log = Tap(self), self.space.list("l", INT64)
        self.start(0).wait()
        self.tap.requests.clear()

    def start(self, number):
        return self.client.batch().add(self.log.add_op("k", number)).start()


class Leaders(Tapped):
    def test_retry_after_keeps_the_leader(self):
        verdicts = [refusal("a_new_reason", retryable=True, retry_after_ms=250, leader_hint="nobody")] * 2
        self.tap.rule = lambda request: verdicts.pop() if verdicts else PASS
        router = self.client._api.router
        with mock.patch.object(router, "learn"):  # new hints could change the leader
            self.start(1).wait()
        times, addresses, _ = zip(*self.tap.requests[:3])
        self.assertEqual(len(set(addresses)), 1)
        self.assertGreaterEqual(min(times[1] - times[0], times[2] - times[1]), 0.25)


class Pipeline(Tapped):
    """With one node, no election adds requests or refusals of its own."""

    @classmethod
    def setUpClass(cls):
        cls.endpoints = [cls.enterClassContext(Node(NODE)).endpoint]

    def end_session(self):
        request = cluster_pb2.CloseSessionRequest(id=self.client._api.writer._session.id)
        self.client._api.connection.call("Cluster/CloseSession", request, cluster_pb2.CloseSessionResponse)
        self.space.list("l", INT64)  # listing states makes the node catch up

    def test_a_single_write_follows_open_batches(self):
        self.tap.rule = lambda request: LOSE_REQUEST
        self.start(1)
        single = threading.Thread(target=self.log.add, args=["k", 2])
        single.start()
        until(lambda: len(self.tap.requests) >= 2)
        self.tap.heal()
        single.join()
        self.assertEqual(self.log.get("k"), [0, 1, 2])

    def test_fencing_is_final(self):
        for reason, kind in ("fenced", Fenced), ("position_mismatch", PositionMismatch):
            self.tap.rule = lambda request: refusal(reason)
            with self.fails(reason, kind=kind):
                self.start(1).wait()
        self.assertEqual(len(self.tap.requests), 2)

    def test_an_unknown_outcome_is_resolved_later(self):
        self.tap.rule = lambda request: LOSE_ANSWER
        pending = self.start(1)
        until(lambda: self.tap.lost_answers)
        with self.fails("deadline", kind=OutcomeUnknown):
            pending.wait(0)
        with self.fails("deadline", "earlier writes"):
            self.client.flush(0)
        self.tap.heal()
        self.assertTrue(pending.wait().parts[0].replayed)
        self.assertEqual(self.log.get("k"), [0, 1])

    def test_a_refused_write_is_withdrawn(self):
        busy = refusal("overloaded", retryable=True, retry_after_ms=3_600_000, message="the queue is full")
        self.tap.rule = lambda request: busy
        first, second = self.start(1), self.start(2)
        (lane,) = self.client._api.writer._lanes.values()
        until(lambda: lane.resume_at)
        with self.fails("deadline", "overloaded: the queue is full"):
            first.wait(0)
        self.tap.heal()
        lane.resume_at = 1.0
        second.wait()
        self.assertEqual(self.log.get("k"), [0, 2])

    def test_a_write_that_never_left_is_withdrawn(self):
        with Node(NODE) as node:
            client = self.connect(node.endpoint)
            log = client.keyspace(self.name, STRING).list("l", INT64)
            client.batch().add(log.add_op("k", 1)).commit()
        until(lambda: not any(pipe.open for pipe in client._api.router._pipes.values()))
        with self.fails("deadline", "unavailable"):
            pending = client.batch().add(log.add_op("k", 2)).start()
            until(lambda: any(lane.pace.why for lane in client._api.writer._lanes.values()))
            pending.wait(0)
        client._api.connection.timeout = 0.01  # for closing the session

    def test_start_waits_for_room(self):
        self.tap.rule = lambda request: LOSE_ANSWER
        with mock.patch("keelstate._writer._MAX_OPEN_BATCHES", 2):
            self.start(1), self.start(2)
            with mock.patch.object(self.client._api.connection, "timeout", 0.05):
                with self.fails("deadline", "too many earlier writes"):
                    self.start(-1)
            self.tap.heal()
            self.start(3).wait()
        self.assertEqual(self.log.get("k"), [0, 1, 2, 3])

    def test_an_idle_session_is_renewed_or_replaced(self):
        writer = self.client._api.writer
        session = writer._session
        session.renewed -= 3600
        self.start(1).wait()
        self.assertEqual((writer._session, session.due()), (session, False))
        self.end_session()
        self.client.batch().add(self.log.add_op("k", 2)).commit()
        self.assertEqual(self.log.get("k"), [0, 1, 2])

    def test_the_session_is_renewed_while_a_write_is_open(self):
        self.tap.rule = lambda request: LOSE_ANSWER
        pending, session = self.start(1), self.client._api.writer._session
        session.renewed -= 3600
        until(lambda: not session.due())
        self.tap.heal()
        pending.wait()
        self.assertEqual(self.log.get("k"), [0, 1])

    def test_close_fails_open_writes(self):
        self.tap.rule = lambda request: LOSE_ANSWER
        pending = self.start(1)
        until(lambda: self.tap.lost_answers)
        self.client.close()
        with self.fails("closed", kind=OutcomeUnknown):
            pending.wait()
        with self.fails("closed"):
            self.start(2)

    def test_a_unary_read_goes_to_the_shard_of_a_key_group(self):
        api, query = self.client._api, self.log._query(pb.QUERY_KIND_IS_EMPTY, "k")
        sent = []

        def call(attempt, method, request, reply):
            sent.append(request.wait_ms)
            request.wait_ms = 0  # it is only for timers and change feeds
            return real(attempt, method, request, reply)

        real = Attempt.begin
        with mock.patch.object(Attempt, "begin", call):
            read = run(api.read_at([query.SerializeToString()], [self.space.key_group("k")],
                                   api.connection.deadline(), wait_ms=100))
        self.assertEqual((read.answers[0].found, set(sent)), (True, {100}))

    def test_fork_with_open_streams(self):
        done = subprocess.run([sys.executable, "-u", "-c", FORK, self.endpoints[0]],
                              stdout=subprocess.PIPE, encoding="utf-8", timeout=120, check=True)
        self.assertEqual(done.stdout, "closed True\n[]\n")
