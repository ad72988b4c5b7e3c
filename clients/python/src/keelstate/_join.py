"""The logic of joins: making records, and delivering each row once. See docs/joins.md."""

import copy
import reprlib
import time
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from google.protobuf.message import DecodeError

from ._batch import BatchCore
from ._codecs import BYTES, Codec
from ._era import Era
from ._errors import Error, InvalidArgument, OutcomeUnknown, invalid
from ._intercept import NO_JOINS, refuse_in_function
from ._joinsend import MAX_RECORDS, JoinBuffer, JoinKey, JoinRecord, Ticket
from ._states import MapCore, namespace_of
from .v1 import state_pb2 as pb


# Whether the left and the right records get a row while they have no partner.
JOIN_KINDS = {"inner": (False, False), "left": (True, False), "right": (False, True), "full": (True, True)}
_MAX_RECORD_BYTES = 1 << 20
_MAX_NAME_BYTES = 32 << 10
_PAGE = b"p"


@dataclass(frozen=True)
class JoinRow[K, L, R]:
    """One change of a join's result. With `retract` it takes back an equal earlier row.

    The row of a record without a partner has None on the other side. `matched` tells that from a JSON null.
    """

    key: K
    namespace: bytes | None
    left: L | None
    right: R | None
    retract: bool
    matched: bool


class JoinDecodeError(InvalidArgument):
    """The codecs cannot read `row`, which has the records as bytes. It counts as delivered."""

    row: JoinRow[Any, bytes, bytes]


def page_key(ticket: Ticket, page: int) -> bytes:
    return _PAGE + ticket.name + page.to_bytes(4, "big")


def _row[K, L, R](key: K, namespace: bytes | None, row: pb.JoinRow,
                  left: Codec[L], right: Codec[R]) -> JoinRow[K, L, R]:
    has_left, has_right = row.HasField("left"), row.HasField("right")
    return JoinRow(key, namespace, left.decode(row.left) if has_left else None,
                   right.decode(row.right) if has_right else None, row.retract, has_left and has_right)


class JoinCore[K, L, R]:
    def __init__(self, state: MapCore[K, bytes, bytes], keyspace: str, kind: str, left: Codec[L],
                 right: Codec[R]) -> None:
        self._state, self._api, self._keyspace = state, state._api, keyspace
        self._outer, self._left, self._right = JOIN_KINDS[kind], left, right

    def namespace(self, name: str | bytes | None) -> Self:
        """Return the join within a namespace, such as a window. Its records may go to any Joiner."""
        return self._with(self._state.namespace(name))

    def at(self, event_time: datetime) -> Self:
        """Return a handle whose records have this event time."""
        return self._with(self._state.at(event_time))

    def left(self, key: K, value: L) -> JoinRecord:
        """Return a record of the left stream, for Joiner.add or prepare."""
        return self._record(key, value, self._left.encode(value), False)

    def right(self, key: K, value: R) -> JoinRecord:
        """Return a record of the right stream, for Joiner.add or prepare."""
        return self._record(key, value, self._right.encode(value), True)

    def _with(self, state: MapCore[K, bytes, bytes]) -> Self:
        handle = copy.copy(self)
        handle._state = state
        return handle

    def _check_record(self, record: JoinRecord) -> None:
        if not isinstance(record, JoinRecord) or record._cell.state != self._state._id:
            raise invalid("it is not of this join; make it with the join's left or right", "record")

    def _record(self, key: K, value: object, encoded: bytes, right: bool) -> JoinRecord:
        cell = pb.Mutation(**self._state._cell(key))
        for name, data, most in (("value", encoded, _MAX_RECORD_BYTES), ("key", cell.key, _MAX_NAME_BYTES),
                                 ("namespace", cell.namespace.value, _MAX_NAME_BYTES)):
            if len(data) > most:
                raise Error("too_large", f"it has {len(data)} bytes; a join takes at most {most}", name)
        return JoinRecord(key, value, cell, pb.JoinRecord(
            value=encoded, right=right, outer=self._outer[right], event_time_ms=self._state._event_time_ms))

    async def _emit_page(self, cell: pb.Mutation | pb.ScanItem, encoded: bytes, ticket: Ticket,
                         emit: Callable[[JoinRow[K, L, R]], object]) -> bool:
        """Deliver the rows from ticket.row on, and count them there. Say whether another page follows."""
        key, namespace = self._state._keys.decode(cell.key), namespace_of(cell)
        try:
            page = pb.JoinPage.FromString(encoded)
        except DecodeError:
            raise invalid(f"{reprlib.repr(key)} has an entry that no join has written; clear it",
                          "key") from None
        for wire in page.rows[ticket.row:]:
            try:
                row = _row(key, namespace, wire, self._left, self._right)
            except Exception as e:  # a user's codec may raise anything
                ticket.row += 1
                error = JoinDecodeError(
                    "invalid_argument", f"a row of key {reprlib.repr(key)} does not fit the codecs ({e}); "
                    "give all clients the same ones, and retract the record or clear the key")
                error.row = _row(key, namespace, wire, BYTES, BYTES)
                raise error from e
            if (result := emit(row)) is not None:
                await self._api.waiter.finish(result)
            ticket.row += 1
        return bool(page.more)

    async def _emit_whole_page(
            self, cell: pb.Mutation | pb.ScanItem, encoded: bytes,
            emit: Callable[[JoinRow[K, L, R]], object]) -> tuple[bool, JoinDecodeError | None]:
        """Say whether another page follows, and return the error of the first row that cannot be decoded."""
        progress, undecoded = Ticket(b"", self._api.connection.eras.current, 0), None
        while True:
            before = progress.row
            try:
                return await self._emit_page(cell, encoded, progress, emit), undecoded
            except JoinDecodeError as e:
                if progress.row == before:  # it is emit's own
                    raise
                undecoded = undecoded or e

    async def _recover(self, emit: Callable[[JoinRow[K, L, R]], object], key_groups: range | None) -> None:
        refuse_in_function(self._api, NO_JOINS)
        async with aclosing(self._state._scan(lambda item: item, key_groups, True, None)) as pages:
            async for page in pages:
                for item in page:
                    if item.entry.user_key.startswith(_PAGE):
                        await self._recover_page(item, emit)

    async def _recover_page(self, item: pb.ScanItem, emit: Callable[[JoinRow[K, L, R]], object]) -> None:
        """Report the first row that cannot be decoded after the others are delivered."""
        _, undecoded = await self._emit_whole_page(item, item.entry.value, emit)
        state = self._state.namespace(namespace_of(item))
        await state._write(state.remove_op(state._keys.decode(item.key), item.entry.user_key))
        if undecoded:
            raise undecoded


class JoinerCore[K, L, R]:
    """The logic of Joiner."""

    def __init__(self, join: JoinCore[K, L, R], emit: Callable[[JoinRow[K, L, R]], object],
                 max_records: int, max_bytes: int, max_delay: float) -> None:
        if not callable(emit):
            raise invalid(f"use a function that takes a JoinRow, not {reprlib.repr(emit)}", "emit")
        for name, value, least, most in (("max_records", max_records, 1, MAX_RECORDS),
                                         ("max_bytes", max_bytes, 1, 4 << 20),
                                         ("max_delay", max_delay, 0, 3600)):
            if not isinstance(value, (int, float)) or not least <= value <= most:
                raise invalid(f"use {least} to {most}, not {value!r}", name)
        self._join, self._api, self._emit = join, join._api, emit
        self._max_records, self._max_bytes, self._max_delay = max_records, max_bytes, max_delay
        self._buffer = JoinBuffer(join._api)
        self._records = self._bytes = 0
        self._due = 0.0
        self._told: Era | None = None  # the last era whose end this Joiner has reported

    def due_in(self) -> float | None:
        """Return the seconds until flush should be called, or None while nothing waits."""
        return max(self._due - time.monotonic(), 0) if self._buffer.keys else None

    async def _add(self, record: JoinRecord) -> None:
        refuse_in_function(self._api, NO_JOINS)
        self._join._check_record(record)
        full = self._records >= self._max_records or self._bytes >= self._max_bytes
        if full or time.monotonic() >= self._due:
            await self._flush()
            self._due = time.monotonic() + self._max_delay
        buffer, cell = self._buffer, record._cell
        async with buffer.turns.take(self._api.connection.deadline(), "a watermark"):
            if (name := (cell.key, namespace_of(cell))) not in buffer.keys:
                buffer.keys[name] = JoinKey(cell)
                self._bytes += cell.ByteSize()
            buffer.keys[name].records.append(record)
            self._records, self._bytes = self._records + 1, self._bytes + len(record._wire.value)
            if record._wire.HasField("event_time_ms"):
                era = self._api.connection.eras.current
                self._api.before_watermark[buffer.send_all] = self._join._keyspace, era

    async def _flush(self) -> None:
        refuse_in_function(self._api, NO_JOINS)
        self._due = 0.0  # add takes no more records until this has succeeded
        eras, first = self._api.connection.eras, True
        era = eras.current
        try:
            while (keys := await self._next_round(first)) is not None:
                await self._deliver(keys)
                await self._acknowledge(keys)
                first = False
        except Error as e:
            if e.reason == "rolled_back" and era is not eras.current:
                self._told = era
            raise

    async def _next_round(self, first: bool) -> list[JoinKey] | None:
        """Send what must be sent. Return some keys that have rows, or None when all is done."""
        buffer = self._buffer
        async with buffer.turns.take(self._api.connection.deadline(), "a watermark"):
            if buffer.refused:
                raise buffer.refused.pop(0)
            buffer.keys = {name: key for name, key in buffer.keys.items() if key.records or key.joined}
            if not buffer.keys:
                self._records = self._bytes = 0
                self._api.before_watermark.pop(buffer.send_all, None)
                return None
            if first:
                buffer.width = len(buffer.keys)
            keys = list(buffer.keys.values())[:buffer.width]
            if unsent := [key for key in keys if not key.joined]:
                await buffer.send(unsent)
            return [] if buffer.refused else [key for key in keys if key.joined]

    async def _deliver(self, keys: list[JoinKey]) -> None:
        while keys := [key for key in keys if not key.joined[0].delivered]:
            queries = [pb.Query(
                state=key.cell.state, kind=pb.QUERY_KIND_GET, key=key.cell.key,
                namespace=key.cell.namespace if key.cell.HasField("namespace") else None,
                user_key=page_key(key.joined[0], key.joined[0].page)).SerializeToString() for key in keys]
            hashes = await self._api.hashes([(key.cell.state, key.cell.key) for key in keys])
            read = await self._api.read_at(queries, hashes, self._api.connection.deadline())
            for key, answer in zip(keys, read.checked()):
                ticket = key.joined[0]
                if answer.found:
                    more = await self._join._emit_page(key.cell, answer.value, ticket, self._emit)
                    ticket.page, ticket.row, ticket.delivered = ticket.page + 1, 0, not more
                else:
                    ticket.delivered = True
                    self._explain_loss(key, read.token.incarnation if read.token else 0)

    def _explain_loss(self, key: JoinKey, incarnation: int) -> None:
        ticket = key.joined[0]
        if incarnation == ticket.incarnation:
            name = reprlib.repr(self._join._state._keys.decode(key.cell.key))
            raise OutcomeUnknown("not_found", f"the rows of key {name} were removed before they were "
                                 "delivered; do not clear or recover a join while a Joiner runs")
        if self._told is not ticket.era:
            self._told = ticket.era
            with self._api.connection.eras.writing(ticket.era):
                ticket.era.check(incarnation)

    async def _acknowledge(self, keys: list[JoinKey]) -> None:
        """Remove the delivered pages."""
        batch = BatchCore(self._api)
        for key in keys:
            ticket = key.joined[0]
            if pages := [pb.MapEntry(user_key=page_key(ticket, n)) for n in range(ticket.page)]:
                batch.add(key.mutation(op=pb.MUTATION_OP_MAP_REMOVE, entries=pages))
        if len(batch):
            await batch._commit()
        async with self._buffer.turns.take(self._api.connection.deadline(), "a watermark"):
            for key in keys:
                del key.joined[0]
