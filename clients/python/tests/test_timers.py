"""Timers in event time and processing time."""

from datetime import datetime, timedelta, timezone, UTC
from unittest import mock

from keelstate import INT64, InvalidArgument, PreconditionFailed
from support import ClusterTest

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
MS = timedelta(milliseconds=1)


class Timers(ClusterTest):
    def test_a_burst_starves_no_other_shard(self):
        timers, last = self.space.event_timers("t"), self.client.key_groups() - 1
        groups = {key: self.space.key_group(key) for key in map(str, range(2000))}
        lone, end = next(key for key in groups if groups[key] == last), NOON + 9000 * MS
        burst = {key: NOON + int(key) * MS for key in groups if groups[key] < last // 4}
        self.client.batch().add(timers.set_many_op(burst | {lone: end})).commit()
        with mock.patch("keelstate._timers._SLOW_SHARD_SECONDS", 90):
            for limit in 2, 100:
                due = timers.due(end, limit=limit)
                self.assertEqual((len(due), due[0].time, due[-1].key), (limit, min(burst.values()), lone))

    def test_event_time(self):
        timers, times = self.space.event_timers("t"), {f"key {n}": NOON + n * MS for n in range(30)}
        self.client.batch().add(timers.namespace("w").set_many_op(times)).start()  # due follows it
        due = timers.due(NOON + 19 * MS)
        self.assertEqual([(t.key, t.time) for t in due], list(times.items())[:20])
        self.assertEqual({t.namespace for t in due}, {b"w"})
        self.assertEqual(len(timers.due(NOON + 19 * MS, limit=3)), 3)
        half = self.client.share(1, 2)
        self.assertEqual(timers.due(NOON + 19 * MS, key_groups=half), [t for t in due if t.key_group in half])
        self.assertEqual(timers.due(datetime.min.replace(tzinfo=UTC)), [])
        self.assertEqual(set(timers.scan()), set(timers.due(datetime.max.replace(tzinfo=UTC))))
        timers.namespace("w").delete("key 0", NOON)
        timers.set("late", NOON - MS / 2)
        self.assertEqual([(t.key, t.namespace, t.time) for t in timers.due(NOON)], [("late", None, NOON)])

    def test_a_timer_has_its_effect_once(self):
        timers, fired = self.space.event_timers("t"), self.space.reducing("fired", "sum", INT64)
        timers.set("a", NOON)
        (stale,) = timers.due(NOON)
        timers.set("a", NOON)
        self.assertFalse(timers.consume(stale))
        (timer,) = timers.due(NOON)
        self.client.commit(timers.consume_op(timer), fired.add_op("a", 1))
        with self.fails("precondition_failed", kind=PreconditionFailed):
            self.client.batch().add(timers.consume_op(timer), fired.add_op("a", 1)).commit()
        self.assertEqual((fired.get("a"), timers.due(NOON)), (1, []))

    def test_processing_time(self):
        timers, now = self.space.processing_timers("t"), datetime.now(UTC)
        timers.set("tomorrow", now + timedelta(days=1))
        self.assertEqual((timers.due(timeout=0), timers.due(timeout=0.05)), ([], []))
        timers.set("soon", datetime.now(UTC) + 200 * MS)
        (timer,) = timers.due()
        self.assertEqual((timer.key, timers.consume(timer), timers.due(timeout=0)), ("soon", True, []))

    def test_bad_input(self):
        timers, west = self.space.event_timers("t"), timezone(timedelta(hours=-5))
        for text, call in (
            ("time: .*1970 to 9999", lambda: timers.set("a", NOON.replace(year=1969))),
            ("time: .*1970 to 9999", lambda: timers.set("a", datetime(9999, 12, 31, 23, tzinfo=west))),
            ("time: .*time zone", lambda: timers.set("a", datetime(2026, 1, 1))),
            ("watermark: .*time zone", lambda: timers.due(5)),
            ("limit: it is 0", lambda: timers.due(NOON, limit=0)),
            ("key_groups: ", lambda: timers.due(NOON, key_groups=range(1 << 20))),
            ("timer: ", lambda: timers.consume("a")),
            ("timeout: ", lambda: self.space.processing_timers("p").due(timeout=-1)),
        ):
            with self.fails("invalid_argument", text, InvalidArgument):
                call()
        with self.fails("conflict"):
            self.space.processing_timers("t")
