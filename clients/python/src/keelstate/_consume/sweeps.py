"""Fires the due timers of a worker's partitions."""

from .._timers import Timer
from .._times import time_of
from .._undecodable import shown
from ..v1 import common_pb2, jobs_pb2
from ..v1 import state_pb2 as pb
from .batch import Key, Task
from .flights import Flight, Flights, blame
from .holding import Holding
from .options import TimerSet


class _Firing(Task):
    """It is postponed if an earlier task has set or deleted a timer of its key at or before its own."""

    __slots__ = ("_set", "timer", "postponed")

    def __init__(self, timers: TimerSet, timer: jobs_pb2.Timer, partitions: int) -> None:
        self._set, self.timer, self.postponed = timers, timer, False
        self.partition = timer.partition % partitions
        self.time_ms = timer.time_ms if timers.in_event_time else None

    def run(self, key: Key) -> object:
        timer, state = self.timer, self._set.state.id
        if (view := key.views.get(state)) and any(write.time_ms <= timer.time_ms for write in view.writes):
            self.postponed = True
            return None
        namespace = timer.namespace if timer.HasField("namespace") else None
        key.mutations.append(pb.Mutation(
            state=state, op=pb.MUTATION_OP_TIMER_CONSUME, key=key.data, time_ms=timer.time_ms,
            version=timer.version, namespace=None if namespace is None else pb.Namespace(value=namespace)))
        return self._set.fire(Timer(
            self._set.keys.decode(key.data), namespace, time_of(timer.time_ms), key.group, timer.version))

    def blame(self, what: str) -> str:
        state, key = self._set.state, shown(self._set.keys, self.timer.key)
        return (f"timers {state.keyspace}/{state.name}, key {key!r:.200}, time "
                f"{time_of(self.timer.time_ms)}: {what}; the timer is still set, so remove the cause and "
                "start the worker again")


class Sweep:
    """One pass over the due timers of a set. Records wait for it, so that timers cannot pile up."""

    def __init__(self, holding: Holding, flights: Flights, timers: TimerSet) -> None:
        self._holding, self._flights, self._set = holding, flights, timers
        self._watermark_ms = holding.watermark - 1 if timers.in_event_time else None
        self._group, self._cursor = 0, b""

    def advance(self) -> bool:
        """Handle one page, and say whether it was the last. There is no flight before or after it."""
        worker, store = self._holding.worker, self._holding.store
        partitions = len(self._holding.extent.offsets)
        query = pb.Query(
            state=self._set.state.id, kind=pb.QUERY_KIND_SWEEP_TIMERS, cursor=self._cursor,
            key_groups=common_pb2.Range(lo=self._group, hi=store.key_groups), watermark_ms=self._watermark_ms,
            timer_share=pb.TimerShare(partitions=worker.assigned, of=partitions), limit=worker.limit)
        (page,) = store.read([query.SerializeToString()], [self._group])
        if page.timers and self._fire([_Firing(self._set, timer, partitions) for timer in page.timers]):
            return False
        self._group, self._cursor = page.key_groups.hi, page.next
        return self._group >= store.key_groups

    def _fire(self, tasks: list[_Firing]) -> bool:
        """Say whether the functions have changed which timers the page has."""
        flight = Flight(tasks)
        for task in tasks:
            flight.touched.add(self._holding.partitions[task.partition].span_of(task.timer.key_group))
            flight.add(task.timer.key, task.timer.key_group, task)
        if failed := self._flights.run(flight):
            raise blame(failed.task, failed.error)
        self._flights.send(flight)
        self._flights.settle()
        views = filter(None, [key.views.get(self._set.state.id) for key in flight.values()])
        return any(task.postponed for task in tasks) or self._watermark_ms is not None and any(
            write.op == pb.MUTATION_OP_TIMER_SET and write.time_ms <= self._watermark_ms
            for view in views for write in view.writes)
