"""Gives all steps of a call one timeout."""

import time
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from functools import wraps
from typing import Any


# The outermost call and its start. It counts only while it runs, so no interrupt can leave it behind.
_call: ContextVar[tuple[object, float]] = ContextVar("keelstate_call", default=(None, 0.0))


def _running_since() -> float:
    call, began = _call.get()
    return began if getattr(call, "cr_running", False) else 0.0


def call_began() -> float:
    """Return from when the timeout of a step counts."""
    return _running_since() or time.monotonic()


def one_timeout[**P, T](call: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Mark a call of several requests, which would otherwise each get the whole timeout."""
    @wraps(call)
    async def bounded(*args: P.args, **options: P.kwargs) -> T:
        steps = call(*args, **options)
        if not _running_since():
            _call.set((steps, time.monotonic()))
        return await steps

    return bounded
