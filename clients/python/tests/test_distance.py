import pytest

from keelstate._distance import AnswerTimes


@pytest.mark.parametrize(("shortest", "usual", "patience"), [
    (0.001, 0.001, 0.02),  # near and idle
    (0.002, 0.030, 0.02),  # near and busy
    (0.020, 0.021, 0.0025),  # far and idle
    (0.020, 0.080, 0.02),  # far and busy
])
def test_requests_gather_for_load_and_not_for_distance(shortest, usual, patience):
    times, now = AnswerTimes(), 100.0
    assert times.patience(0.02) == 0.02
    for tag in range(1, 1000):
        times.sent(tag, now)
        now += shortest if tag % 10 == 0 else usual
        times.answered(now)
    assert times.patience(0.02) == pytest.approx(patience)


def test_a_node_that_has_moved_away_is_noticed():
    times, now = AnswerTimes(), 100.0
    for took in [0.001] * 100 + [0.04] * 300:
        times.sent(1, now)
        now += took
        times.answered(now)
    assert times.patience(0.02) == pytest.approx(0.005)
