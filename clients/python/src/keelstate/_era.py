"""Tells a client once that the cluster has lost state that the client relies on."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from ._errors import Error


class Era:
    """The time between two reports of a new incarnation. A call belongs to the era in which it began.

    A write applies only in the oldest incarnation that its era has read or written in.
    """

    def __init__(self, floor: int = 0) -> None:
        self.incarnation: int | None = None
        self.floor = floor  # sessions of earlier incarnations are known to have ended
        self._lock = threading.RLock()

    def saw(self, incarnation: int) -> None:
        with self._lock:
            if self.incarnation is None or incarnation < self.incarnation:
                self.incarnation = incarnation

    def check(self, incarnation: int, kind: type[Error] = Error) -> None:
        """Raise if the caller may rely on state that the incarnation no longer has."""
        if self.incarnation is not None and self.incarnation < incarnation:
            raise kind("rolled_back", "the cluster was rolled back or recovered since this client used it, "
                       f"and is in incarnation {incarnation}; acknowledged writes may be gone, "
                       "so read your state and source positions again before you write")


class Eras:
    def __init__(self) -> None:
        self.current = Era()
        self._lock = threading.RLock()

    @contextmanager
    def writing(self, began: Era | None = None) -> Iterator[Era]:
        """Run a write, or wait for one. Once it has raised rolled_back, new calls belong to the next era.

        Enter this in the caller's thread or task: an error that nobody receives must not end an era.
        """
        era = began or self.current
        try:
            yield era
        except Error as e:
            with self._lock:
                if e.reason == "rolled_back" and self.current is era and era.incarnation is not None:
                    self.current = Era(era.incarnation + 1)
            raise
