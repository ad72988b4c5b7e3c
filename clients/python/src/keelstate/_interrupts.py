"""Keeps signals from breaking a client.

Python runs a signal's handler in the main thread, between any two steps of a call. That call may hold any
lock of ours or of gRPC until the handler returns, and an exception of the handler ends it right there.
"""

import atexit
import inspect
import threading
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Any, TypeVar

T = TypeVar("T")

_CLOSE_SECONDS = 5.0


def held(lock: Any) -> bool:
    """Say whether this thread has an RLock."""
    return bool(lock._is_owned())  # threading.Condition relies on it too


def _start(work: Callable[[], None], name: str) -> threading.Thread | None:
    thread = threading.Thread(target=work, name="keelstate-" + name, daemon=True)
    try:
        thread.start()
    except RuntimeError:  # the interpreter is exiting
        work()
        return None
    return thread


def uninterrupted(work: Callable[[], T]) -> T:
    """Make a rare change of shared state in a thread where no handler can leave it half done."""
    if threading.get_ident() != threading.main_thread().ident:
        return work()
    outcome: SimpleQueue[T | BaseException] = SimpleQueue()

    def report() -> None:
        try:
            outcome.put(work())
        except BaseException as e:
            outcome.put(e)

    _start(report, "change")
    if isinstance(result := outcome.get(), BaseException):
        raise result
    return result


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
