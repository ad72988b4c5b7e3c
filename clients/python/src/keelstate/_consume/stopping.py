"""The request to stop a worker."""

import math
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .._waiting import Signal, block

_LAST_WORDS_SECONDS = 10.0


class Stop:
    """It takes no lock, so a signal's handler may use it. `deadline` bounds the requests that follow it."""

    def __init__(self) -> None:
        self.deadline = math.inf
        self._signal = Signal()

    @property
    def requested(self) -> bool:
        return self._signal.is_set

    def request(self) -> None:
        self.deadline = min(self.deadline, time.monotonic() + _LAST_WORDS_SECONDS)
        self._signal.set()

    def pause(self, seconds: float) -> None:
        block(self._signal, seconds)

    @contextmanager
    def on_interrupt(self) -> Iterator[None]:
        """Put the first KeyboardInterrupt off until the worker has stopped. A program's own handler stays."""
        interrupted = False

        def handle(*_: object) -> None:
            nonlocal interrupted
            interrupted = True
            signal.signal(signal.SIGINT, signal.default_int_handler)
            self.request()

        in_main = threading.current_thread() is threading.main_thread()
        if in_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            signal.signal(signal.SIGINT, handle)
        try:
            yield
        finally:
            if signal.getsignal(signal.SIGINT) is handle:
                signal.signal(signal.SIGINT, signal.default_int_handler)
        if interrupted:
            raise KeyboardInterrupt
