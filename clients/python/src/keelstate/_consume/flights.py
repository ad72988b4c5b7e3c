"""The pipeline of batches, and what follows when one fails."""

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from .._errors import Error, OutcomeUnknown, PreconditionFailed
from .batch import Batch, Task
from .holding import MAX_BATCH, STARVING, Held, Holding, Partition, Request
from .problems import Again, Fatal, FunctionFailed, refused
from .runner import TaskFailed

if TYPE_CHECKING:
    from .records import Entry

_MAX_FLIGHTS = 3
# A batch is sized to stay within these. A request may have twice the items and four times the bytes.
_AIM_ITEMS, _AIM_BYTES, _AIM_SECONDS = 5000, 2 << 20, 1.0
_AIM_WAITS = 16  # how many slow round trips a batch may take, because a smaller one would need them too
_TRUST_SECONDS = 1.0  # for how long a worker calls functions without looking whether it has been replaced


class Flight(Batch):
    """A batch from its first function to the last answer."""

    def __init__(self, tasks: Sequence[Task]) -> None:
        self.size, self.first, self.begun = len(tasks), tasks[0], time.monotonic()
        self.entries: list[Entry] = []
        self.before: dict[Partition, tuple[int, int, int]] = {}  # the offset, epoch and watermark
        self.touched: set[Held] = set()
        self.requests: list[Request] = []


def blame(task: Task, cause: Exception, what: str = "the function has failed") -> Fatal:
    return Fatal(FunctionFailed(task.blame(f"{what}: {type(cause).__name__}: {cause}")), cause)


class Flights:
    """The Host of the worker's Runner."""

    def __init__(self, holding: Holding) -> None:
        self.unsettled: list[Flight] = []
        self._holding, self._worker = holding, holding.worker

    def proceed(self) -> None:
        """Keep a worker that was paused from calling functions for what its successor has stored."""
        if time.monotonic() - self._holding.verified >= _TRUST_SECONDS:
            with self._worker.runner.waiting():
                self._holding.verify()

    def run(self, flight: Flight) -> TaskFailed | None:
        """Call the functions. Return a failure if it is a function's fault, and raise any other."""
        if (failure := self._worker.runner.run(self, flight)) is None:
            return None
        # A function may have read what a failed flight was to write, or two states between which another
        # writer came. So it is blamed only once the shard has confirmed its reads.
        self.settle()
        if not isinstance(failure, TaskFailed):
            raise self._retry(flight, failure)
        (key,) = [key for key in flight.values() if failure.task in key.tasks]
        flight.clear()
        flight[key.data], key.mutations = key, []
        self.send(flight)
        self.settle()
        return failure

    def send(self, flight: Flight) -> None:
        """Start the writes of a batch whose functions have run (CO1), and size the next one."""
        holding = self._holding
        changes = {span: holding.caught_up(span) for span in flight.touched}
        flight.requests = holding.requests(changes, len(changes))
        by_shard = {request.shard.start: request for request in flight.requests}
        for key in flight.values():
            request = by_shard[holding.shard_of[key.group].start]
            request.conditions += key.conditions
            for mutation in key.mutations:
                request.mutations.append(mutation.SerializeToString())
        seconds = max(_AIM_SECONDS, _AIM_WAITS * self._worker.runner.longest_wait)
        load = max(time.monotonic() - flight.begun, 1e-9) / seconds
        for request in flight.requests:
            items = request.mutations + request.conditions
            load = max(load, len(items) / _AIM_ITEMS, sum(map(len, items)) / _AIM_BYTES)
        self._worker.limit = max(1, int(min(self._worker.limit, flight.size / load)))
        holding.start(flight.requests)
        self.unsettled.append(flight)
        self._land(0 if holding.conflicts else _MAX_FLIGHTS - 1)  # a failure also costs the batches behind it

    def settle(self) -> None:
        self._land(0)

    def _land(self, left: int) -> None:
        """Wait until at most so many flights are left. If one has failed, undo all."""
        worker = self._worker
        while len(self.unsettled) > left:
            if failures := self._holding.failures(self.unsettled[0].requests):
                raise self._abandon(failures)
            if len(self.unsettled.pop(0)) > 0:
                self._holding.conflicts, worker.backoff = 0, 0.0
            worker.limit = min(worker.limit + worker.limit // 2 + 1, MAX_BATCH)

    def _abandon(self, failures: list[Error]) -> Exception:
        """Follow a failure of the oldest flight. What later ones have stored in other spans stays."""
        flights, self.unsettled = self.unsettled, []
        for flight in flights[1:]:
            failures += self._holding.failures(flight.requests)
        for flight in reversed(flights):
            self._holding.queue[:0] = flight.entries
            for partition, before in flight.before.items():
                partition.next, partition.epoch, partition.watermark = before
            for span in flight.touched:
                span.sent = span.stored
        for failure in failures:
            if isinstance(failure, OutcomeUnknown) or failure.reason == "rolled_back":
                self._holding.check_shards()
                return failure
        return self._retry(flights[0], failures[0])

    def _retry(self, flight: Flight, cause: Exception) -> Exception:
        """Decide about a batch that has failed. Halving it ends at the record that the cluster refuses."""
        self._holding.check_shards()
        if not refused(cause):
            return cause
        self._worker.limit = max(1, flight.size // 2)
        if isinstance(cause, PreconditionFailed):
            self._holding.conflicts += 1
            if self._holding.conflicts == STARVING:
                self._worker.warn("what the functions read keeps changing, which is slow; give all producers "
                                  "the same partitioner, and states a TTL of more than a few seconds", cause)
        elif flight.size == 1:
            return blame(flight.first, cause, "the cluster refuses what the function does")
        return Again()
