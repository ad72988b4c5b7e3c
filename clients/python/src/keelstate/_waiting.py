"""How calls wait. This is all that the blocking client and the asyncio client do differently.

The logic of each call is a coroutine that awaits only a Waiter. The blocking client's Waiter never
suspends, so `run` takes such a coroutine to its end without an event loop.
"""

import asyncio
import threading
import time
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing, suppress
from typing import Any

from ._errors import Error, closed
from ._interrupts import release_locks


_BLOCKING_CALLS = 64


class Exact(float):
    """A deadline that the caller has given for one call. Nothing renews it."""


class Signal:
    """Happens once. Any thread may set it."""

    __slots__ = ("is_set", "_wakers")

    def __init__(self) -> None:
        self.is_set = False
        self._wakers: list[Callable[[], None]] = []  # its methods are thread-safe

    def set(self) -> None:
        self.is_set = True
        while self._wakers:
            try:
                wake = self._wakers.pop()
            except IndexError:
                return
            wake()

    def subscribe(self, wake: Callable[[], None]) -> None:
        self._wakers.append(wake)
        if self.is_set:
            self.set()

    def unsubscribe(self, wake: Callable[[], None]) -> None:
        if not self.is_set:
            with suppress(ValueError):
                self._wakers.remove(wake)


class Waiter:
    """Blocks the calling thread."""

    async def wait(self, signal: Signal, deadline: float) -> bool:
        """Say whether the signal came before the deadline."""
        if not signal.is_set:
            gate = threading.Lock()
            gate.acquire()
            wake = gate.release
            signal.subscribe(wake)
            try:
                gate.acquire(timeout=max(deadline - time.monotonic(), 0))
            finally:
                signal.unsubscribe(wake)
        return signal.is_set

    async def call[T](self, blocking: Callable[[], T]) -> T:
        return blocking()

    async def iterate[T](self, blocking: Generator[T]) -> AsyncGenerator[T]:
        with closing(blocking):
            for item in blocking:
                yield item

    async def finish(self, result: object) -> None:
        """Complete what a user's callback has returned."""
        if asyncio.iscoroutine(result):
            result.close()
            raise TypeError("the callback is a coroutine function; use a plain one, or keelstate.aio")

    def close(self) -> None:
        """Release the threads, once their calls are done."""


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class LoopWaiter(Waiter):
    """Suspends the calling task. Blocking calls go to threads."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(_BLOCKING_CALLS, "keelstate-call")
        self._woken: dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]] = {}
        self._lock = threading.RLock()  # a signal's handler may close a mirror

    async def wait(self, signal: Signal, deadline: float) -> bool:
        if not signal.is_set:
            loop = asyncio.get_running_loop()
            future: asyncio.Future[None] = loop.create_future()
            timer = loop.call_later(deadline - time.monotonic(), _wake, future)

            def wake() -> None:
                self._wake_soon(loop, future)

            signal.subscribe(wake)
            try:
                await future
            finally:
                timer.cancel()
                signal.unsubscribe(wake)
        return signal.is_set

    def _wake_soon(self, loop: asyncio.AbstractEventLoop, future: asyncio.Future[None]) -> None:
        """The answers of one message share the system call that wakes the loop."""
        with self._lock:
            woken = self._woken.setdefault(loop, [])
            woken.append(future)
            if len(woken) > 1:
                return
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(self._wake_all, loop)

    def _wake_all(self, loop: asyncio.AbstractEventLoop) -> None:
        with self._lock:
            woken = self._woken.pop(loop)
        for future in woken:
            _wake(future)

    async def call[T](self, blocking: Callable[[], T]) -> T:
        try:
            running = self._threads.submit(blocking)
        except RuntimeError:
            raise closed() from None
        return await asyncio.wrap_future(running)

    async def iterate[T](self, blocking: Generator[T]) -> AsyncGenerator[T]:
        def step() -> list[T]:
            for item in blocking:
                return [item]
            return []

        thread = ThreadPoolExecutor(1, "keelstate-stream")
        try:
            while items := await asyncio.wrap_future(thread.submit(step)):
                yield items[0]
        finally:
            with suppress(RuntimeError):  # the interpreter is exiting
                thread.submit(blocking.close)  # after the step that a cancellation may have left running
            thread.shutdown(wait=False)

    async def finish(self, result: object) -> None:
        if isinstance(result, Awaitable):
            await result

    def close(self) -> None:
        self._threads.shutdown(wait=False)


async def wait_renewed(waiter: Waiter, signal: Signal, deadline: float, renewed: Callable[[], float]) -> bool:
    """Wait until the deadline, and then for as long as `renewed` gives a later one."""
    while not await waiter.wait(signal, deadline):
        if isinstance(deadline, Exact) or (deadline := renewed()) <= time.monotonic():
            return False
    return True


class Turns:
    """A lock for both kinds of Waiter. It is granted in order of arrival."""

    def __init__(self, waiter: Waiter, renewed: Callable[[], float] = float) -> None:
        self._waiter, self._renewed = waiter, renewed
        self._line: deque[Signal] = deque()
        self._lock = threading.RLock()

    @property
    def idle(self) -> bool:
        return not self._line

    @asynccontextmanager
    async def take(self, deadline: float, what: str) -> AsyncIterator[None]:
        mine = Signal()
        try:
            with self._lock:
                self._line.append(mine)
                self._line[0].set()
            if not await wait_renewed(self._waiter, mine, deadline, self._renewed):
                raise Error("deadline", f"the timeout passed while waiting for {what}; call again")
            yield
        finally:
            try:
                self._leave(mine)
            except BaseException:  # from a signal's handler; the turn must still pass on
                self._leave(mine)
                raise

    def _leave(self, mine: Signal) -> None:
        with self._lock:
            if mine in self._line:
                self._line.remove(mine)
            if self._line:
                self._line[0].set()


def run[T](call: Awaitable[T]) -> T:
    """Run a coroutine that awaits only the blocking Waiter."""
    steps: Any = call
    try:
        steps.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    except (Error, StopAsyncIteration):
        raise
    except BaseException as e:
        release_locks(e)
        raise
    raise RuntimeError("a call of the blocking client was suspended")


def block(signal: Signal, seconds: float) -> bool:
    """Say whether the signal comes in time. Unlike an Event's wait, an interrupt leaves nothing locked."""
    return run(Waiter().wait(signal, time.monotonic() + seconds))


def each[T](pages: AsyncGenerator[Iterable[T]]) -> Generator[T]:
    """Yield the items of pages that await only the blocking Waiter."""
    try:
        while True:
            try:
                page = run(pages.__anext__())
            except StopAsyncIteration:
                return
            yield from page
    finally:
        run(pages.aclose())
