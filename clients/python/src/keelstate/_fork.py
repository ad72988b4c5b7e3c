"""Notices a fork in the middle of a call. gRPC hangs in such a child, whatever the deadline."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from ._errors import Error

_calls: set[object] = set()  # its add and discard are thread-safe
_broken = False


def _after_fork() -> None:
    global _broken
    _broken = _broken or bool(_calls)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


@contextmanager
def using_grpc() -> Iterator[None]:
    if _broken:
        raise Error("closed", "this process was forked while a call or a watch was running, so gRPC cannot "
                    "work in it; fork before you use a Client, or use multiprocessing's spawn method")
    call = object()
    _calls.add(call)
    try:
        yield
    finally:
        _calls.discard(call)
