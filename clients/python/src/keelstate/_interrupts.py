"""Keeps signals from breaking a client.

Python runs a signal's handler in the main thread, between any two steps of a call. That call may hold any
lock of ours or of gRPC until the handler returns, and an exception of the handler ends it right there.
"""

import atexit
import inspect
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any


_CLOSE_SECONDS = 5.0
_NOT_LOCKED = ("cannot release un-acquired lock", "release unlocked lock")


def held(lock: Any) -> bool:
    """Say whether this thread has an RLock."""
    return bool(lock._is_owned())  # threading.Condition relies on it too


def release_locks(error: BaseException) -> None:
    """Release what a handler's exception has left locked, which would stop gRPC's threads for good.

    gRPC takes its locks through Conditions and generators. Their `with` is Python code, so the exception can
    come when the lock is held and no block guards it.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        module = frame.f_globals.get("__name__")
        if module in ("threading", "contextlib") and frame.f_code.co_name in ("__enter__", "__exit__"):
            manager: Any = frame.f_locals.get("self")
            with suppress(AttributeError):  # it is another kind of manager, or has no RLock
                if module == "contextlib":
                    manager.gen.close()
                elif held(manager._lock):
                    manager.release()
    # Condition.wait was interrupted while it did not have its lock, and that has hidden the exception.
    if isinstance(error, RuntimeError) and error.__context__ and str(error) in _NOT_LOCKED:
        raise error.__context__ from None


def _start(work: Callable[[], None], name: str) -> threading.Thread | None:
    thread = threading.Thread(target=work, name="keelstate-" + name, daemon=True)
    try:
        thread.start()
    except RuntimeError as e:
        if "new thread" not in str(e):
            raise
        work()  # the interpreter is exiting
        return None
    return thread


def uninterrupted[T](work: Callable[[], T]) -> T:
    """Do work where no handler can leave it half done. It costs a thread, so it is not for every request."""
    if threading.get_ident() != threading.main_thread().ident:
        return work()
    outcome: SimpleQueue[list[T] | BaseException] = SimpleQueue()  # a call of gRPC is an exception too

    def report() -> None:
        try:
            outcome.put([work()])
        except BaseException as e:
            outcome.put(e)

    _start(report, "change")
    if isinstance(result := outcome.get(), BaseException):
        raise result
    return result[0]


def _within_a_call() -> bool:
    """Say whether the code that has called the client was itself called from within a client."""
    frame, left = inspect.currentframe(), False
    while frame is not None:
        ours = str(frame.f_globals.get("__name__")).startswith(f"{__package__}._")
        if ours and left:
            return True
        frame, left = frame.f_back, left or not ours
    return False


def close_aside(close: Callable[[], None]) -> None:
    """Close in a thread that holds no lock. Wait for it, or else let the program's exit do so."""
    done = threading.Event()
    wait = partial(done.wait, _CLOSE_SECONDS)

    def work() -> None:
        try:
            close()
        finally:
            done.set()

    thread = _start(work, "close")
    if thread is None:
        return
    atexit.register(wait)
    if not _within_a_call():
        thread.join(_CLOSE_SECONDS)
        atexit.unregister(wait)
