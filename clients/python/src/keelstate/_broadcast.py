"""Broadcast state: a small map of which every node has a copy."""

import reprlib
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Generic

import grpc

from ._codecs import Codec
from ._connection import Attempt, Connection
from ._era import Era
from ._errors import Error, invalid
from ._fork import using_grpc
from ._sessions import Sessions
from ._states import K, V
from .v1 import nonkeyed_pb2 as pb

_WATCH_RETRY_SECONDS = 0.5


@dataclass(frozen=True)
class Update(Generic[K, V]):
    """One write, or with `full` a copy that replaces all that came before."""

    revision: int
    full: bool
    entries: dict[K, V | None]
    removed: list[K]


def _join_pages(stream: Iterator[pb.BroadcastPage]) -> pb.BroadcastPage:
    """Receive all pages of one revision."""
    whole = page = next(stream)
    while page.more:
        page = next(stream)
        whole.entries.extend(page.entries)
    return whole


def _note_read(era: Era, position: pb.NonKeyedPosition) -> None:
    if position.HasField("incarnation"):
        era.saw(position.incarnation)


class Broadcast(Generic[K, V]):
    """Writes return their revision. The value None is an entry that is present and null.

    Reads come from one node's memory and are never older than what this client has seen.
    With `linearizable` they also show every acknowledged write of other clients.
    """

    def __init__(self, connection: Connection, sessions: Sessions, name: str,
                 keys: Codec[K], values: Codec[V]) -> None:
        self._connection, self._sessions, self._keys, self._values = connection, sessions, keys, values
        self._state = pb.NonKeyedState(
            name=name, kind="broadcast", key_type=keys.type_name, value_type=values.type_name)

    def put(self, key: K, value: V | None) -> int:
        return self.put_all({key: value})

    def put_all(self, entries: Mapping[K, V | None], *, replace: bool = False) -> int:
        """Write the entries atomically. With `replace`, remove all others."""
        return self._write(pb.NON_KEYED_OP_REPLACE if replace else pb.NON_KEYED_OP_ADD, [
            pb.BroadcastEntry(key=self._keys.encode(key), null=value is None,
                              value=None if value is None else self._values.encode(value))
            for key, value in entries.items()])

    def remove(self, *keys: K) -> int:
        entries = [pb.BroadcastEntry(key=self._keys.encode(key), removed=True) for key in keys]
        return self._write(pb.NON_KEYED_OP_ADD, entries)

    def clear(self) -> int:
        return self.put_all({}, replace=True)

    def get(self, key: K, *, linearizable: bool = False) -> V | None:
        entry = self._entry(key, linearizable)
        return None if entry is None else self._decode(entry)

    def contains(self, key: K, *, linearizable: bool = False) -> bool:
        return self._entry(key, linearizable) is not None

    def entries(self, *, linearizable: bool = False) -> dict[K, V | None]:
        """Return the whole map at one revision."""
        era = self._connection.eras.current
        _, stream, page = self._open_watch(linearizable, copy_only=True)
        stream.cancel()
        _note_read(era, page.position)
        return self._update(page).entries

    def watch(self, *,
              on_error: Callable[[Error], object] | None = None) -> Generator[Update[K, V], None, None]:
        """Yield a full copy and then every write in order, across node failures.

        Another full copy follows a rollback, or comes if the reader falls too far behind.

        An error ends the watch, unless you give `on_error`. That is called instead, and the watch
        continues once the cause is gone. An entry that cannot be decoded then counts as removed.
        """
        after: pb.Revision | None = None
        while True:
            try:
                address, stream, page = self._open_watch(False, after=after)
            except Error as e:
                if after is None or e.reason not in ("compacted", "rolled_back"):
                    if on_error is None or e.reason == "closed":
                        raise
                    on_error(e)
                    self._connection.pause(_WATCH_RETRY_SECONDS)
                after = None
                continue
            try:
                with using_grpc():  # one of gRPC's threads serves the stream while the caller has an update
                    while True:
                        after = page.position.revision
                        if page.full or page.entries:
                            yield self._update(page, on_error)
                            self._connection.check_process()
                        if page.leaderless:
                            self._connection.leave(address)
                        page = _join_pages(stream)
            except (grpc.RpcError, StopIteration):
                continue  # every stream ends at its attempt's deadline, so a silent node is noticed
            finally:
                stream.cancel()

    def _open_watch(self, linearizable: bool, **fields: Any) -> tuple[str, Any, pb.BroadcastPage]:
        request = pb.WatchBroadcastRequest(state=self._state, freshness=self._fresh(linearizable), **fields)

        def start(attempt: Attempt) -> tuple[str, Any, pb.BroadcastPage]:
            stream = attempt.stream("NonKeyed/Watch", request, pb.BroadcastPage)
            return attempt.address, stream, _join_pages(stream)

        return self._connection.run(start)

    def _write(self, op: pb.NonKeyedOp, entries: Iterable[pb.BroadcastEntry]) -> int:
        request = pb.NonKeyedWriteRequest(state=self._state, op=op, entries=entries)
        return self._saw(self._sessions.write("NonKeyed/Write", request, pb.NonKeyedPosition))

    def _entry(self, key: K, linearizable: bool) -> pb.BroadcastEntry | None:
        request = pb.GetBroadcastEntryRequest(
            state=self._state, key=self._keys.encode(key), freshness=self._fresh(linearizable))
        era = self._connection.eras.current
        reply = self._connection.call("NonKeyed/GetEntry", request, pb.GetBroadcastEntryResponse)
        _note_read(era, reply.position)
        self._saw(reply.position)
        return reply.entry if reply.HasField("entry") else None

    def _fresh(self, linearizable: bool) -> pb.Freshness:
        return pb.Freshness(seen=self._connection.revision, linearizable=linearizable)

    def _saw(self, position: pb.NonKeyedPosition) -> int:
        self._connection.saw(position.revision.number, position.barrier)
        return position.revision.number

    def _decode(self, entry: pb.BroadcastEntry) -> V | None:
        key = self._keys.decode(entry.key)
        try:
            return None if entry.null else self._values.decode(entry.value)
        except Exception as e:  # a user's codec may raise anything
            raise invalid(f"entry {reprlib.repr(key)} of broadcast state {self._state.name!r} does not fit "
                          f"the codec; correct or remove it: {e}") from e

    def _update(self, page: pb.BroadcastPage,
                on_error: Callable[[Error], object] | None = None) -> Update[K, V]:
        update: Update[K, V] = Update(self._saw(page.position), page.full, {}, [])
        for entry in page.entries:
            try:
                if not entry.removed:
                    update.entries[self._keys.decode(entry.key)] = self._decode(entry)
                    continue
            except Error as e:
                if on_error is None:
                    raise
                on_error(e)
            with suppress(Error):  # the reader never had a key that it cannot decode
                update.removed.append(self._keys.decode(entry.key))
        return update
