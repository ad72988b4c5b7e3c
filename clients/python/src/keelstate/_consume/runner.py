"""Runs the functions of a batch. Those of a key share a greenlet, which gives way when it needs a read."""

import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import copy_context
from typing import Any, Protocol

from greenlet import getcurrent, greenlet

from .._errors import Error
from .._intercept import current, watchers
from .._log import log
from ..v1 import state_pb2 as pb
from .batch import Batch, Key, Task
from .call import Abandoned, Call
from .store import Store
from .view import State
from .warner import Warner

_STUCK_SECONDS = 10.0


class Host(Protocol):
    @property
    def unsettled(self) -> Sequence[Batch]:
        """The batches whose writes have no result yet, oldest first."""

    def settle(self) -> None:
        """Wait until there is none."""

    def proceed(self) -> None:
        """It is called before each function, and raises to end the batch."""


class TaskFailed(Exception):
    def __init__(self, task: Task, error: Exception) -> None:
        super().__init__(error)
        self.task, self.error = task, error


class Runner:
    """It belongs to one thread. `timers` are the sets that have a function."""

    host: Host

    def __init__(self, store: Store, timers: set[int], warn: Warner) -> None:
        self.store, self.timers = store, timers
        self.states: dict[int, State] = {}
        self.must_settle = False  # a waiting read needs what earlier batches write
        self.longest_wait = 0.0  # for the cluster, in the last batch
        self._batch, self._warn = Batch(), warn
        self._home, self._context = getcurrent(), copy_context()
        self._todo: deque[Key] = deque()
        self._failure: Exception | None = None
        self._all: list[Any] = []
        self._idle: list[Any] = []
        self._waiting: list[Any] = []
        self._queries: list[bytes] = []
        self._groups: list[int] = []
        self._answers: list[pb.Answer] = []
        self._running: Task | None = None  # whose function has the thread
        self._closed = threading.Event()
        threading.Thread(target=self._watch, name="keelstate-functions", daemon=True).start()
        watchers.append(self._notice_write)

    def run(self, host: Host, batch: Batch) -> Exception | None:
        """Return once no function runs any more. After a failure, nothing of the batch may be stored."""
        self.host, self._todo, self._failure = host, deque(batch.values()), None
        self._batch, self.longest_wait = batch, 0.0
        while self._todo and not self._failure:
            (self._idle.pop() if self._idle else self._spawn()).switch()
        while self._waiting:
            waiting, self._waiting = self._waiting, []
            with self.waiting():
                self._read()
            for routine in waiting:
                routine.switch()
        return self._failure

    @contextmanager
    def waiting(self) -> Iterator[None]:
        begun = time.monotonic()
        yield
        self.longest_wait = max(self.longest_wait, time.monotonic() - begun)

    def fetch(self, query: bytes, key_hash: int) -> pb.Answer:
        """Let the other keys run until all of them wait too. A key group may stand for the hash."""
        at = len(self._queries)
        self._queries.append(query)
        self._groups.append(key_hash % self.store.key_groups)
        self._give_way()
        return self._answers[at]

    def fetch_all(self, reads: list[tuple[bytes, int]]) -> list[pb.Answer]:
        at = len(self._queries)
        if reads:
            self._queries += [query for query, _ in reads]
            self._groups += [key_hash % self.store.key_groups for _, key_hash in reads]
            self._give_way()
        return self._answers[at:at + len(reads)]

    def look_up(self, state: int) -> State:
        task, self._running = self._running, None
        try:
            self.states = {d.id: State(d, self.store.job.key_type) for d in self.store.declarations()}
            if state not in self.states:
                raise Error("undeclared_state", f"the state with id {state} was dropped, or the consumer's "
                            "client may not read it")
        except Error as e:
            self._failure = self._failure or e
            raise Abandoned from None
        self._running = task
        return self.states[state]

    def close(self) -> None:
        """End the greenlets. After an interrupt, some may still be within a function."""
        self._closed.set()
        watchers.remove(self._notice_write)
        self._failure = Error("closed", "the worker has stopped")
        for routine in self._all:
            while routine:
                routine.switch()

    def _give_way(self) -> None:
        task, self._running = self._running, None
        self._waiting.append(getcurrent())
        self._home.switch()
        self._running = task
        if self._failure:
            raise Abandoned

    def _read(self) -> None:
        try:
            if not self._failure:
                if self.must_settle:
                    self.host.settle()
                self._answers = self.store.read(self._queries, self._groups)
        except Exception as e:
            self._failure = e
        self._queries, self._groups, self.must_settle = [], [], False

    def _spawn(self) -> Any:
        routine = greenlet(self._serve)
        routine.gr_context = self._context.copy()
        self._all.append(routine)
        return routine

    def _serve(self) -> None:
        call = Call(self)
        current.set(call)
        while True:
            while self._todo and not self._failure:
                self._run_key(call, self._todo.popleft())
            self._idle.append(getcurrent())
            self._home.switch()
            if self._closed.is_set():
                return

    def _run_key(self, call: Call, key: Key) -> None:
        for task in key.tasks:  # TN1
            try:
                self.host.proceed()
                self._running = task
                call.run(key, task)
            except Abandoned:
                pass
            except Exception as e:
                self._failure = self._failure or (TaskFailed(task, e) if self._running else e)
            self._running = None
            if self._failure:
                return

    def _notice_write(self, data: bytes) -> None:
        """It only warns, because a function's thread cannot be told from a writer of its own."""
        if (key := self._batch.get(data)) and self._running in key.tasks:
            self._warn("another thread writes a key while its function runs", "if it works for that "
                       "function, the write is not exactly once; use the handles in the function itself")

    def _watch(self) -> None:
        seen = None
        while not self._closed.wait(_STUCK_SECONDS):
            if seen is not None and seen is self._running:
                log.warning("job %s: a function does not return; it must not hold a lock while it reads "
                            "state, because the functions of other keys run meanwhile", self.store.job.name)
            seen = self._running
