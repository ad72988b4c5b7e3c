"""The loop of a worker."""

import random
from contextlib import closing, suppress

from .._blocking import Keyspace
from .._errors import Error
from .flights import Flights
from .handover import acquire, release
from .holding import STARVING, Holding, Lasting
from .neighbours import check_neighbours
from .options import Options
from .problems import Again, Fatal, FurtherBack, Interrupted, Resharded, refused
from .records import apply, poll
from .runner import Runner
from .settings import Settings
from .stopping import Stop
from .store import Store
from .sweeps import Sweep
from .ticks import Ticks
from .topic import Topic
from .warner import Warner

_FIRST_BACKOFF_SECONDS, _MAX_BACKOFF_SECONDS = 0.02, 2.0


def work[K](keyspace: Keyspace[K], options: Options, settings: Settings, stop: Stop) -> None:
    """An exception that can come at any point, such as SystemExit, ends it without another write."""
    warn = Warner(options.topic)
    if (store := _open(keyspace, options, stop, warn)) is None:
        return
    with (stop.on_interrupt(), closing(Topic(options.topic, settings)) as topic,
          closing(Runner(store, {timers.state.id for timers in options.timers}, warn)) as runner):
        _Loop(Lasting(options, store, topic, runner, warn), stop).run()


def _open[K](keyspace: Keyspace[K], options: Options, stop: Stop, warn: Warner) -> Store | None:
    """Wait for the cluster, whatever timeout the client has."""
    backoff = _FIRST_BACKOFF_SECONDS
    while not stop.requested:
        try:
            store = Store(keyspace.job(options.group), stop)
            check_neighbours(store, options, store.spans())
            return store
        except Error as e:
            if refused(e) or keyspace._api.connection.closing:
                e.add_note(f"The job has the name of the group, {options.group!r}.")
                raise
            warn("the worker waits for the cluster", e)
            stop.pause(backoff := min(2 * backoff, _MAX_BACKOFF_SECONDS))
    return None


class _Loop:
    def __init__(self, worker: Lasting, stop: Stop) -> None:
        self._worker, self._stop = worker, stop
        self._start_over()

    def _start_over(self) -> None:
        self._holding = Holding(self._worker)
        self._flights, self._ticks = Flights(self._holding), Ticks(self._holding)
        self._sweeps: list[Sweep] = []
        self._served = False  # records have had their turn since the last tick
        self._worker.runner.states.clear()

    def run(self) -> None:
        failure: Exception | None = None
        while failure is None and not self._stop.requested:
            try:
                self._step()
            except Again:
                continue
            except Fatal as e:
                failure = e.error
            except (Error, Interrupted) as e:
                failure = self._recover(e)
        try:
            self._keep([])
        except (Error, Interrupted, Fatal) as e:
            self._worker.warn("the last positions were not stored; the next worker reads those records again",
                              e)
        if failure is not None:
            raise failure

    def _recover(self, error: Exception) -> Exception | None:
        """Return the error if it stops the worker. After any other, start from what is stored."""
        worker = self._worker
        if refused(error) or worker.store.api.connection.closing:
            error.add_note(f"The job is {worker.store.job.name!r}, with the state id {worker.store.job.id}.")
            return error
        if not isinstance(error, (Resharded, FurtherBack)):
            worker.warn("the worker is interrupted, and will continue from the stored positions", error)
            worker.backoff = min(max(2 * worker.backoff, _FIRST_BACKOFF_SECONDS), _MAX_BACKOFF_SECONDS)
            self._stop.pause(random.uniform(worker.backoff / 2, worker.backoff))
        self._start_over()
        return None

    def _step(self) -> None:
        worker, holding, flights = self._worker, self._holding, self._flights
        if change := worker.topic.member.assignment():
            worker.assigned, followed = change
            try:
                self._keep(worker.assigned)
            finally:
                followed.set()
        elif not holding.extent.offsets or len(holding.partitions) < len(worker.assigned):
            flights.settle()
            acquire(holding)
        elif self._sweeps:
            if holding.conflicts >= STARVING:
                self._ticks.store_lagging()
            if self._sweeps[0].advance():
                del self._sweeps[0]
        elif holding.after_queue and not holding.queue:
            flights.settle()
            self._ticks.store_lagging()
            raise holding.after_queue
        elif self._served and not holding.after_queue and not self._ticks.slack():
            flights.settle()
            self._ticks.tick()
            self._served = False
            self._sweeps = [Sweep(holding, flights, timers) for timers in worker.options.timers
                            if holding.partitions and (holding.watermark or not timers.in_event_time)]
        else:
            self._served = True
            if not holding.queue:
                poll(holding, self._ticks.slack())
            apply(holding, flights)

    def _keep(self, partitions: list[int]) -> None:
        """Store where the others are, and let go of them."""
        if gone := self._holding.partitions.keys() - partitions:
            with suppress(Again):
                self._flights.settle()
            release(self._holding, gone)
            self._sweeps = []
