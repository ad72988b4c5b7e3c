"""Runs several reads at once within one call, for both kinds of Waiter and without threads."""

import math
import time
from collections import deque
from collections.abc import Coroutine, Generator
from dataclasses import dataclass
from typing import Any

from ._errors import Error
from ._waiting import Signal, Waiter


@dataclass
class _Pause:
    signal: Signal
    deadline: float

    def __await__(self) -> Generator[_Pause]:
        yield self


class _TaskWaiter(Waiter):
    async def wait(self, signal: Signal, deadline: float) -> bool:
        if not signal.is_set:
            await _Pause(signal, deadline)
        return signal.is_set


class Tasks[T]:
    """Coroutines that await only Tasks.waiter. They advance in `start` and `next`."""

    waiter = _TaskWaiter()

    def __init__(self, outer: Waiter) -> None:
        self._outer = outer
        self._paused: dict[Coroutine[Any, None, T], _Pause] = {}
        self._ended: deque[T | Error] = deque()

    def __len__(self) -> int:
        return len(self._paused) + len(self._ended)

    def start(self, task: Coroutine[Any, None, T]) -> None:
        """Run it until it first waits."""
        try:
            self._paused[task] = task.send(None)
        except StopIteration as end:
            self._ended.append(end.value)
        except Error as e:
            self._ended.append(e)

    async def next(self, deadline: float = math.inf) -> T | None:
        """Return the result of a task or raise its error. Return None at the deadline, or if none is left."""
        while not self._ended:
            now = time.monotonic()
            for task, pause in list(self._paused.items()):
                if pause.signal.is_set or pause.deadline <= now:
                    del self._paused[task]
                    self.start(task)
            if not self._ended:
                if not self._paused or now >= deadline:
                    return None
                await self._wait(deadline)
        if isinstance(result := self._ended.popleft(), Error):
            raise result
        return result

    async def _wait(self, deadline: float) -> None:
        first, pauses = Signal(), list(self._paused.values())
        for pause in pauses:
            pause.signal.subscribe(first.set)
        try:
            await self._outer.wait(first, min(deadline, *(pause.deadline for pause in pauses)))
        finally:
            for pause in pauses:
                pause.signal.unsubscribe(first.set)

    def close(self) -> None:
        while self._paused:
            self._paused.popitem()[0].close()
