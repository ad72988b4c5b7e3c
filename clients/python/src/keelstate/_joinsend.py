"""Holds the records of a Joiner until the shards have joined them. See docs/joins.md."""

import os
import reprlib
from dataclasses import dataclass, field
from typing import Any

from ._api import Api
from ._batch import BatchCore, Result
from ._era import Era
from ._errors import Error
from ._waiting import Turns
from .v1 import state_pb2 as pb

MAX_RECORDS = 4096
TICKET_BYTES = 16
_ENTRY_FULL = "join_results"  # ends the field of a refusal for what all joins of one Raft entry write


@dataclass(frozen=True)
class JoinRecord:
    """An input of a join. Join.left and Join.right make it."""

    key: Any
    value: Any
    _cell: pb.Mutation = field(repr=False)  # with the state, key and namespace
    _wire: pb.JoinRecord = field(repr=False)

    def retraction(self) -> JoinRecord:
        """Return the input that takes back the oldest record with the same bytes."""
        wire = pb.JoinRecord(retract=True)
        wire.MergeFrom(self._wire)
        return JoinRecord(self.key, self.value, self._cell, wire)


class JoinRefused(Error):
    """`record` has too many partners. It had no effect, and the Joiner continues without it."""

    record: JoinRecord


@dataclass
class Ticket:
    """The progress of delivering the rows of one mutation."""

    name: bytes
    era: Era
    incarnation: int
    page: int = 0
    row: int = 0
    delivered: bool = False


@dataclass
class JoinKey:
    """The waiting records and rows of one key and namespace."""

    cell: pb.Mutation
    records: list[JoinRecord] = field(default_factory=list)
    limit: int = MAX_RECORDS  # of records under one ticket
    ticket: bytes = b""  # of the first `count` records, once they may have been sent
    count: int = 0
    joined: list[Ticket] = field(default_factory=list)  # oldest first

    def mutation(self, **fields: Any) -> pb.Mutation:
        mutation = pb.Mutation(**fields)
        mutation.MergeFrom(self.cell)
        return mutation


class JoinBuffer:
    """A watermark sends the records too, maybe from another thread. So all access takes a turn."""

    def __init__(self, api: Api) -> None:
        self.keys: dict[tuple[bytes, bytes | None], JoinKey] = {}
        self.width = 0  # how many keys are sent at once
        self.refused: list[JoinRefused] = []
        self.turns = Turns(api.waiter, api.writer.renewed)
        self._api = api

    async def send_all(self) -> None:
        async with self.turns.take(self._api.connection.deadline(), "a Joiner"):
            self.width = len(self.keys)
            try:
                while keys := [key for key in self.keys.values() if key.records]:
                    await self.send(keys[:self.width])
            except Error as e:
                if e.reason != "undeclared_state":  # only its Joiner needs to hear that the join is gone
                    raise
            self._api.before_watermark.pop(self.send_all, None)

    async def send(self, keys: list[JoinKey]) -> None:
        """This may repeat a mutation whose outcome is unknown, because the ticket stays the same."""
        era, batch = self._api.connection.eras.current, BatchCore(self._api)
        for key in keys:
            if not key.ticket:
                key.count, key.ticket = min(key.limit, len(key.records)), os.urandom(TICKET_BYTES)
            batch.add(key.mutation(op=pb.MUTATION_OP_JOIN, value=key.ticket,
                                   records=[record._wire for record in key.records[:key.count]]))
        try:
            self._take_in(keys, await batch._commit(), era)
        except Error as e:
            if e.result is None:
                self._shrink(keys, e)
                return
            self._take_in(keys, e.result, era)
            errors = [part.error for part in e.result.parts if part.error]
            if any(error.reason != "too_large" for error in errors):
                raise
            for error in errors:
                self._shrink(keys, error)

    def _take_in(self, keys: list[JoinKey], result: Result, era: Era) -> None:
        for part in result.parts:
            for key in () if part.error else (keys[ordinal] for ordinal in part.ordinals):
                key.joined.append(Ticket(key.ticket, era, part.incarnation))
                key.records, key.ticket = key.records[key.count:], b""

    def _shrink(self, keys: list[JoinKey], error: Error) -> None:
        """Make the next request smaller, or raise the error if that cannot help."""
        if error.reason != "too_large":
            raise error
        key = keys[error.ordinal or 0]
        if len(keys) > 1 and (error.ordinal is None or error.field.endswith(_ENTRY_FULL)):
            self.width = len(keys) // 2
        elif error.field.endswith(_ENTRY_FULL):
            return  # other requests have shared the entry
        elif key.count > 1:
            key.limit, key.ticket = key.count // 2, b""
        else:
            record, key.ticket = key.records.pop(0), b""
            refused = JoinRefused("too_large", f"a record of key {reprlib.repr(record.key)} was not joined: "
                                  f"{error.message}")
            refused.record = record
            self.refused.append(refused)
