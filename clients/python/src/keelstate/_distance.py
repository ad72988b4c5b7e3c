"""Tells the time that requests spend on the network from the time that they wait for a busy node."""

import math

# The shortest answer of this last time, or of twice as long, is taken for the round trip.
_WINDOW_SECONDS = 5.0
# Below this round trip, another message costs more than it gains.
_NEAR_SECONDS = 0.005
# So many messages share a round trip when nothing is busy.
_OVERLAP = 8


class AnswerTimes:
    """Times one request of a stream at a time. The stream's lock guards it."""

    def __init__(self) -> None:
        self.tag = 0
        self._sent_at = self._since = self._usual = 0.0
        self._shortest = self._earlier_shortest = math.inf

    def sent(self, tag: int, now: float) -> None:
        self.tag, self._sent_at = tag, now

    def answered(self, now: float) -> None:
        took = now - self._sent_at
        self.tag, self._usual = 0, self._usual + (took - self._usual) / 8
        if now - self._since >= _WINDOW_SECONDS:
            self._earlier_shortest, self._shortest, self._since = self._shortest, took, now
        self._shortest = min(self._shortest, took)

    def patience(self, most: float) -> float:
        """Say how long requests should gather. Waiting for the network saves nobody any work."""
        round_trip = min(self._shortest, self._earlier_shortest)
        if round_trip < _NEAR_SECONDS:
            return most
        return min(most, max(round_trip / _OVERLAP, self._usual - round_trip))
