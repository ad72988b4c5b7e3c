"""Between batches, a worker stores the spans that had no records, and works out the job's watermark."""

import math
import time

from .._spans import Spans
from .holding import Holding
from .neighbours import Sightings, check_neighbours
from .problems import KafkaAway

_INTERVAL_SECONDS = 0.2
# Ticks take at most a tenth of a worker's time, up to the longest pause between them.
_TICK_SHARE, _MAX_PAUSE_SECONDS = 10, 5.0


class _Every:
    def __init__(self, seconds: float) -> None:
        self._seconds, self._last = seconds, -math.inf

    def due(self) -> bool:
        if due := time.monotonic() - self._last >= self._seconds:
            self._last = time.monotonic()
        return due


class Ticks:
    """Its methods write only while no flight is under way."""

    def __init__(self, holding: Holding) -> None:
        self._holding, self._next = holding, -math.inf
        self._measure, self._commit, self._sign = _Every(1), _Every(1), _Every(20)
        self._forget, self._expire = _Every(5), _Every(5)
        self._compare, self._sightings = _Every(20), Sightings()

    def slack(self) -> float:
        """Return for how long the worker may wait for records. At 0 a tick is due."""
        return min(max(self._next - time.monotonic(), 0), _INTERVAL_SECONDS)

    def tick(self) -> None:
        holding, begun = self._holding, time.monotonic()
        if not holding.queue:
            holding.conflicts = 0
        self.store_lagging()
        stored = holding.verify()
        # The topic is asked second, so it has every record and partition before those watermarks (CO3).
        if self._measure.due() or (holding.options.timers
                                   and holding.lowest_watermark(stored) > holding.watermark):
            self._follow_topic(stored)
        if self._forget.due():
            holding.worker.runner.states.clear()  # declarations may have changed
        if 0 in holding.partitions and holding.watermark and self._expire.due():
            holding.store.expire()
        if holding.options.timers and holding.partitions and self._compare.due():
            check_neighbours(holding.store, holding.options, stored)
        took = time.monotonic() - begun
        if self._must_yield(stored):
            time.sleep(_INTERVAL_SECONDS)
        self._next = time.monotonic() + max(_INTERVAL_SECONDS, min(_TICK_SHARE * took, _MAX_PAUSE_SECONDS))

    def store_lagging(self) -> None:
        """It also writes the first partition for the job's watermark, and now and then as a sign of life."""
        holding, sign, lagging = self._holding, self._sign.due(), {}
        for number, partition in holding.partitions.items():
            first = number == holding.worker.assigned[0]
            for span in partition.spans:
                now = holding.caught_up(span)
                if (now if first else now._replace(reached=span.sent.reached)) != span.sent or first and sign:
                    lagging[span] = now
        holding.write(lagging)

    def _follow_topic(self, stored: Spans) -> None:
        try:
            self._holding.measure()
        except KafkaAway as e:
            self._holding.worker.warn("waiting for Kafka", e)
            return
        self._holding.raise_watermark(stored)
        self._sightings.report_deserted(self._holding, stored)
        self._advance_idle(stored)
        if self._commit.due():
            self._holding.commit()

    def _advance_idle(self, stored: Spans) -> None:
        """Give the worker's idle partitions the lowest watermark of those that are not, or else the highest.

        Only a partition's own worker moves its watermark, so one that has stopped cannot be overtaken.
        """
        holding = self._holding
        progress, offsets = holding.progress(stored), holding.extent.offsets
        active = [at.watermark for at, has in zip(progress, offsets) if not at.idle or at.next < has.stop]
        followed = min(active, default=max(at.watermark for at in progress))
        for number, partition in holding.partitions.items():
            quiet = time.monotonic() - partition.last_record >= holding.options.idle_seconds
            partition.idle = quiet and partition.next == partition.polled >= offsets[number].stop
            if partition.idle:
                partition.watermark = max(partition.watermark, followed)

    def _must_yield(self, stored: Spans) -> bool:
        """Say whether another worker is starved. Of two that are, that of the first partition goes on."""
        for number in range(len(self._holding.extent.offsets)):
            if any(span.starved for span in stored.get(self._holding.name_of(number), ())):
                return number not in self._holding.partitions
        return False
