import unittest

from keelstate._distance import AnswerTimes

MOST = 0.02


def after(answers):
    times, now = AnswerTimes(), 100.0
    for took in answers:
        times.sent(1, now)
        now += took
        times.answered(now)
    return times.patience(MOST)


class DistanceTest(unittest.TestCase):
    def test_requests_gather_for_load_and_not_for_distance(self):
        self.assertEqual(after([]), MOST)
        for name, shortest, usual, patience in [
            ("near and idle", 0.001, 0.001, MOST),
            ("near and busy", 0.002, 0.030, MOST),
            ("far and idle", 0.020, 0.021, 0.0025),
            ("far and busy", 0.020, 0.080, MOST),
        ]:
            with self.subTest(name):
                self.assertAlmostEqual(after(([shortest] + [usual] * 9) * 100), patience)

    def test_a_node_that_has_moved_away_is_noticed(self):
        self.assertAlmostEqual(after([0.001] * 100 + [0.04] * 300), 0.005)
