"""Writes that a quota refuses."""

from unittest import mock

from keelstate import INT64, STRING, OutcomeUnknown, PositionMismatch, QuotaExceeded
from support import ClusterTest, keelctl, until
from tap import LOSE_ANSWER, PASS, Tap, refusal


class Quotas(ClusterTest):
    def setUp(self):
        super().setUp()
        self.tap, self.log = Tap(self), self.space.list("l", INT64)

    def start(self, *elements):
        return self.client.batch().add(self.log.add_op("k", *elements)).start()

    def quota(self, *flags):
        keelctl("--endpoints", self.endpoints[0], "quota", "set", self.name, *flags)

    def test_a_rate_delays_writes_and_keeps_their_order(self):
        self.quota("--mutations-per-second", "2000")
        started = [self.start(*range(first, first + 100)) for first in range(0, 2600, 100)]
        for pending in started:
            pending.wait()
        self.log.add("k", *range(2600, 2700))
        self.assertEqual(self.log.get("k"), list(range(2700)))

    def test_writes_that_advance_outlast_the_timeout(self):
        self.quota("--mutations-per-second", "100")
        started = [self.start(*range(first, first + 10)) for first in range(0, 900, 10)]
        with self.fails("deadline"):
            self.client.flush(timeout=0.1)
        with mock.patch.object(self.client._api.connection, "timeout", 5):
            started[-1].wait()
        self.assertEqual(self.log.get("k"), list(range(900)))

    def test_the_retry_delay_is_kept_and_few_writes_go_first(self):
        throttled = refusal("overloaded", field="quota", retryable=True, retry_after_ms=50)
        self.tap.rule = lambda request: throttled
        started = [self.start(n) for n in range(20)]

        def attempts():
            return [(at, request.sequence - request.floor) for at, _, request in self.tap.requests]

        self.tap.requests.clear()  # the rounds from here on have all writes to choose from
        until(lambda: [n for _, n in attempts()].count(0) >= 4)
        self.tap.rule = lambda request: PASS
        rounds = [i for i, (_, n) in enumerate(attempts()) if n == 0][:4]
        self.assertEqual([n for _, n in attempts()[rounds[2]:rounds[3]]], [0, 1, 2, 3])
        for before, after in zip(rounds, rounds[1:]):
            self.assertGreaterEqual(attempts()[after][0] - attempts()[before][0], 0.05)
        for pending in started:
            pending.wait()
        self.assertEqual(self.log.get("k"), list(range(20)))

    def test_a_cap_is_final_and_says_nothing_about_earlier_attempts(self):
        self.tap.rule = lambda request: refusal("quota_exceeded")
        with self.fails("quota_exceeded", kind=QuotaExceeded):
            self.start(1).wait()
        self.assertEqual(len(self.tap.requests), 1)
        self.tap.rule = lambda request: LOSE_ANSWER
        pending = self.start(2)
        until(lambda: self.tap.lost_answers)
        self.tap.heal(lambda request: refusal("quota_exceeded"))
        with self.fails("quota_exceeded", kind=OutcomeUnknown):
            pending.wait()
        self.assertEqual(self.log.get("k"), [2])

    def test_idle_key_groups_do_not_make_a_refused_batch_partly_applied(self):
        with mock.patch("keelstate._progress._IDLE_SECONDS", 0):
            owner = self.space.job("job").acquire()
            self.tap.rule = lambda request: (
                refusal("quota_exceeded") if any(m.key for m in request.mutations) else PASS)
            with self.assertRaises(QuotaExceeded) as raised:
                owner.batch().record("p", 0, self.log.add_op("k", 1)).commit()
        self.assertNotIsInstance(raised.exception, OutcomeUnknown)
        self.assertIn(None, [part.error for part in raised.exception.result.parts])
        self.tap.rule = lambda request: PASS
        with self.assertRaises(PositionMismatch):
            owner.flush()
        owner.reload()
        owner.batch().record("p", owner.offset("p"), self.log.add_op("k", 1)).commit()
        self.assertEqual((owner.offset("p"), self.log.get("k")), (1, [1]))

    def test_a_cap_of_the_cluster(self):
        self.quota("--non-keyed-bytes", "1KiB")
        with self.fails("quota_exceeded", kind=QuotaExceeded):
            self.client.broadcast(self.name + ".rules", STRING, STRING).put("k", "x" * 2000)
