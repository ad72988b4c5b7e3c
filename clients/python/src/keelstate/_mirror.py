"""The logic of a copy of a broadcast map in the client's memory."""

import threading
from collections.abc import Generator
from contextlib import closing

from ._broadcast import BroadcastCore
from ._errors import Error, invalid
from ._waiting import Signal
from .v1 import nonkeyed_pb2 as pb

# While the cluster cannot be reached, a mirror keeps its last revision.
_OUTAGES = ("unavailable", "deadline", "not_ready", "no_quorum", "shutting_down", "overloaded")
_Pages = Generator[pb.BroadcastPage | Error]


class MirrorCore[K, V]:
    """The logic of Mirror."""

    def __init__(self, source: BroadcastCore[K, V]) -> None:
        self._source, self._api = source, source._api
        self._lock = threading.RLock()
        self._entries: dict[bytes, tuple[K, V | None] | Error] = {}
        self._revision = 0
        self._failure: Error | None = None
        self._changed = Signal()
        self._closed = False

    @property
    def revision(self) -> int:
        """The revision of the map that the mirror shows now."""
        return self._revision

    def get(self, key: K) -> V | None:
        """Return the entry's value, or None if it is absent or null."""
        entry = self._entry(key)
        return entry[1] if entry else None

    def contains(self, key: K) -> bool:
        """Say whether the entry is present. A null one is."""
        return self._entry(key) is not None

    def entries(self) -> dict[K, V | None]:
        """Return the whole map at one revision."""
        with self._lock:
            self._check()
            return dict([_usable(entry) for entry in self._entries.values()])

    def close(self) -> None:
        """Stop following the map. The thread that does ends with the node's next report."""
        self._closed = True
        self._changed.set()

    def _entry(self, key: K) -> tuple[K, V | None] | None:
        encoded = self._source._keys.encode(key)
        with self._lock:
            self._check()
            entry = self._entries.get(encoded)
        return None if entry is None else _usable(entry)

    def _check(self) -> None:
        self._api.connection.check_process()
        if self._closed or self._api.connection.closing:
            raise Error("closed", "the mirror or its client is closed")
        if self._failure:
            raise _copy(self._failure)

    async def _open(self) -> None:
        era, deadline = self._api.connection.eras.current, self._api.connection.deadline()
        pages = self._source._pages(tolerant=True, deadline=deadline)
        first = await self._api.blocking(lambda: next(pages))
        if isinstance(first, Error):
            pages.close()
            raise first
        self._api.saw_non_keyed(first.position, era)
        self._apply(first)
        with self._api.router.lock:
            self._api.router.spawn(lambda: self._follow(pages), "mirror")

    def _follow(self, pages: _Pages) -> None:
        with closing(pages), closing(self):
            try:
                for page in pages:
                    if self._closed:
                        return
                    if not isinstance(page, Error):
                        self._apply(page)
                    elif page.reason not in _OUTAGES:
                        self._failure = page
            except Error as e:
                self._failure = e

    def _apply(self, page: pb.BroadcastPage) -> None:
        decoded: dict[bytes, tuple[K, V | None] | Error] = {}
        for entry in page.entries:
            try:
                if not entry.removed:
                    decoded[entry.key] = self._source._keys.decode(entry.key), self._source._decode(entry)
            except Error as e:
                decoded[entry.key] = e
        revision = self._api.saw_non_keyed(page.position)
        with self._lock:
            if page.full:
                self._entries.clear()
            for entry in page.entries:
                self._entries.pop(entry.key, None)
            self._entries.update(decoded)
            self._revision, self._failure = revision, None
            changed, self._changed = self._changed, Signal()
        changed.set()

    async def _wait_for_revision(self, revision: int, timeout: float | None) -> None:
        if type(revision) is not int:
            raise invalid(f"use the number that a write has returned, not {revision!r}", "revision")
        deadline = self._api.deadline(timeout)
        while True:
            changed = self._changed
            # A refusal may be older than its remedy, so it is reported only at the deadline.
            if self._closed or self._revision >= revision and not self._failure:
                return self._check()
            if not await self._api.waiter.wait(changed, deadline):
                self._check()
                raise Error("deadline", f"the mirror is at revision {self._revision}, not {revision}; check "
                            "the cluster's status, and that the revision is one of this cluster")


def _copy(error: Error) -> Error:
    """Raising the same exception again and again would grow its traceback."""
    return type(error)(*error.args)


def _usable[K, V](entry: tuple[K, V | None] | Error) -> tuple[K, V | None]:
    if isinstance(entry, Error):
        raise _copy(entry)
    return entry
