from datetime import datetime, timedelta, UTC
from unittest import mock

from keelstate import INT64, TTL
from support import ClusterTest


class Steps(ClusterTest):
    def test_all_steps_of_a_call_share_its_deadline(self):
        self.space.value("v", INT64, ttl=TTL(timedelta(days=1), event_time=True))
        timers, now = self.space.event_timers("t"), datetime.now(UTC)
        connection, given, latest = self.client._api.connection, [], 0
        deadline = connection.deadline
        for call in (lambda: self.space.advance_watermark(now), self.space.watermark, lambda: timers.due(now),
                     lambda: self.client.operator_list(self.name, INT64, parallelism=1)):
            with mock.patch.object(connection, "deadline", lambda: given.append(deadline()) or given[-1]):
                call()
            self.assertGreater(len(given), 1)
            self.assertEqual(set(given), {given[0]})
            self.assertGreater(given[0], latest)
            latest, given[:] = given[0], []
