"""The logic of broadcast state: a small map of which every node has a copy."""

import reprlib
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Iterator, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Any

import grpc

from ._api import Api
from ._codecs import Codec, check_codecs
from ._errors import Error, check_texts, entries_of, invalid
from ._fork import using_grpc
from ._interrupts import uninterrupted
from ._link import Attempt, Link
from .v1 import nonkeyed_pb2 as pb

_WATCH_RETRY_SECONDS = 0.5


@dataclass(frozen=True)
class Update[K, V]:
    """One write, or with `full` a copy that replaces all that came before."""

    revision: int
    full: bool
    entries: dict[K, V | None]
    removed: list[K]


def _join_pages(stream: Iterator[pb.BroadcastPage]) -> pb.BroadcastPage:
    """Receive all pages of one revision."""
    whole = page = uninterrupted(stream.__next__)
    while page.more:
        page = uninterrupted(stream.__next__)
        whole.entries.extend(page.entries)
    return whole


class BroadcastCore[K, V]:
    def __init__(self, api: Api, name: str, keys: Codec[K], values: Codec[V]) -> None:
        check_codecs(keys=keys, values=values)
        check_texts(name=name)
        self._api, self._connection, self._keys, self._values = api, api.connection, keys, values
        self._state = pb.NonKeyedState(
            name=name, kind="broadcast", key_type=keys.type_name, value_type=values.type_name)

    async def _put_all(self, entries: Mapping[K, V | None], replace: bool = False) -> int:
        return await self._write(pb.NON_KEYED_OP_REPLACE if replace else pb.NON_KEYED_OP_ADD, [
            pb.BroadcastEntry(key=self._keys.encode(key), null=value is None,
                              value=None if value is None else self._values.encode(value))
            for key, value in entries_of(entries)])

    async def _remove(self, keys: Iterable[K]) -> int:
        entries = [pb.BroadcastEntry(key=self._keys.encode(key), removed=True) for key in keys]
        return await self._write(pb.NON_KEYED_OP_ADD, entries)

    async def _get(self, key: K, linearizable: bool) -> V | None:
        entry = await self._entry(key, linearizable)
        return None if entry is None else self._decode(entry)

    async def _entries(self, linearizable: bool) -> dict[K, V | None]:
        era, deadline = self._connection.eras.current, self._connection.deadline()
        _, stream, page = await self._api.blocking(
            lambda: self._open_watch(linearizable, deadline, copy_only=True))
        stream.cancel()
        self._api.saw_non_keyed(page.position, era)
        return self._update(page).entries

    async def _watch(
            self, on_error: Callable[[Error], object] | None) -> AsyncGenerator[Iterable[Update[K, V]]]:
        async with aclosing(self._api.waiter.iterate(self._pages(on_error is not None))) as pages:
            async for page in pages:
                errors = [page] if isinstance(page, Error) else []
                updates = []
                if not isinstance(page, Error) and (page.full or page.entries):
                    updates.append(self._update(page, errors.append if on_error else None))
                if on_error:
                    for error in errors:
                        await self._api.waiter.finish(on_error(error))
                yield updates

    def _pages(self, tolerant: bool,
               deadline: float | None = None) -> Generator[pb.BroadcastPage | Error]:
        """Yield whole revisions, and a report each second. If `tolerant`, yield errors too, and go on."""
        after: pb.Revision | None = None
        while True:
            until, deadline = deadline, None  # it is only for the first page
            try:
                link, stream, page = self._open_watch(False, until, after=after)
            except Error as e:
                if after is None or e.reason not in ("compacted", "rolled_back"):
                    if not tolerant or e.reason == "closed":
                        raise
                    yield e
                    self._connection.pause(_WATCH_RETRY_SECONDS)
                after = None
                continue
            try:
                with using_grpc():  # one of gRPC's threads serves the stream while the caller has an update
                    while True:
                        after = page.position.revision
                        yield page
                        self._connection.check_process()
                        if page.leaderless:
                            self._connection.paths.leave(link)
                        page = _join_pages(stream)
            except (grpc.RpcError, StopIteration):
                continue  # every stream ends at its attempt's deadline, so a silent node is noticed
            finally:
                stream.cancel()

    def _open_watch(self, linearizable: bool, deadline: float | None = None,
                    **fields: Any) -> tuple[Link, Any, pb.BroadcastPage]:
        request = pb.WatchBroadcastRequest(state=self._state, freshness=self._fresh(linearizable), **fields)

        def start(attempt: Attempt) -> tuple[Link, Any, pb.BroadcastPage]:
            stream = attempt.stream("NonKeyed/Watch", request, pb.BroadcastPage)
            return attempt.link, stream, _join_pages(stream)

        return self._connection.run(start, deadline)

    async def _write(self, op: pb.NonKeyedOp, entries: Iterable[pb.BroadcastEntry]) -> int:
        request = pb.NonKeyedWriteRequest(state=self._state, op=op, entries=entries)
        return await self._api.write_non_keyed(request)

    async def _entry(self, key: K, linearizable: bool) -> pb.BroadcastEntry | None:
        request = pb.GetBroadcastEntryRequest(
            state=self._state, key=self._keys.encode(key), freshness=self._fresh(linearizable))
        era = self._connection.eras.current
        reply = await self._api.call("NonKeyed/GetEntry", request, pb.GetBroadcastEntryResponse)
        self._api.saw_non_keyed(reply.position, era)
        return reply.entry if reply.HasField("entry") else None

    def _fresh(self, linearizable: bool) -> pb.Freshness:
        return pb.Freshness(seen=self._connection.revision, linearizable=linearizable)

    def _decode(self, entry: pb.BroadcastEntry) -> V | None:
        key = self._keys.decode(entry.key)
        try:
            return None if entry.null else self._values.decode(entry.value)
        except Exception as e:  # a user's codec may raise anything
            raise invalid(f"entry {reprlib.repr(key)} of broadcast state {self._state.name!r} does not fit "
                          f"the codec; correct or remove it: {e}") from e

    def _update(self, page: pb.BroadcastPage,
                on_error: Callable[[Error], object] | None = None) -> Update[K, V]:
        update: Update[K, V] = Update(self._api.saw_non_keyed(page.position), page.full, {}, [])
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
