"""The threads of a client."""

import threading
import time
from collections.abc import Callable

_JOIN_SECONDS = 2.0


class Threads:
    """Starts the threads that closing waits for."""

    def __init__(self) -> None:
        self._started: set[threading.Thread] = set()  # its methods are thread-safe

    def spawn(self, work: Callable[[], None], name: str) -> None:
        thread = threading.Thread(target=work, name="keelstate-" + name, daemon=True)
        thread.start()
        self._started.difference_update([old for old in self._started.copy() if not old.is_alive()])
        self._started.add(thread)

    def join(self) -> None:
        deadline = time.monotonic() + _JOIN_SECONDS
        for thread in self._started.copy():
            thread.join(max(deadline - time.monotonic(), 0))
