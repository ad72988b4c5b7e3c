"""The batches of an owner, which carry its token and move its positions."""

import dataclasses
import reprlib
from collections.abc import Iterable
from datetime import datetime
from typing import Any, Self

from ._batch import BatchCore, Result, summary
from ._era import Era
from ._errors import Error, OutcomeUnknown, PartlyApplied, PositionMismatch, invalid
from ._intercept import NO_CONDITIONS, refuse_in_function
from ._operations import Mutations, by_row
from ._owner import MAX_OFFSET, OwnerCore, check_offset, check_partition
from ._positions import Position, check_size
from ._progress import Move, Source
from ._repeats import Record
from ._times import LAST_MS, MILLISECOND, since_1970
from ._writer import Flight
from .v1 import state_pb2 as pb

# Callers answer these by sending the batch again.
_TRY_AGAIN = ("precondition_failed", "session_ended")


class OwnedBatchCore(BatchCore):
    """A batch that applies only while its owner has the key groups of all its mutations."""

    def __init__(self, owner: OwnerCore[Any]) -> None:
        super().__init__(owner._api)
        self._owner, self._source = owner, Source()
        self._step = 0  # the owner's newest when this was sent
        self._move: Move | None = None
        self._skipped = 0  # records
        # Its maker gets the result before it makes another batch. Only then may a refused batch be
        # taken back; otherwise the next one could pass it.
        self._awaited = False

    def record(self, partition: str, offset: int, *mutations: pb.Mutation | Mutations) -> Self:
        """Append the mutations that one record of the source causes, and move the position past it.

        A key group that has the record already does not get them again. A job that computes mutations from
        what it reads must ask Owner.has first, and pass over such a record.

        The offsets of a partition must ascend from batch to batch, and all mutations of a record belong in
        one batch. Consecutive calls with the same offset are one record. A batch that goes back and would
        count records twice is refused.
        """
        check_offset(offset)
        records = self._add_records(partition, [offset], mutations)
        self._source.records += records * (len(self._mutations) - len(self._source.records))
        return self

    def record_many(self, partition: str, offsets: Iterable[int], *mutations: Mutations) -> Self:
        """Append many records. Each result of a *_many_op method has one mutation for each offset.

        All mutations of a record come before those of the next, as with a call of record for each.
        """
        if not isinstance(offsets, Iterable):
            raise invalid(f"use a list or range of offsets, not {reprlib.repr(offsets)}", "offsets")
        offsets = list(offsets)
        if offsets and (set(map(type, offsets)) != {int} or min(offsets) < 0 or max(offsets) > MAX_OFFSET):
            for offset in offsets:
                check_offset(offset)
        if not all(isinstance(many, Mutations) and len(many) == len(offsets) for many in mutations):
            raise invalid(f"use results of *_many_op methods that each have {len(offsets)} mutations, "
                          "one for each offset", "mutations")
        if offsets:
            records = self._add_records(partition, offsets, [by_row(mutations)])
            self._source.records += [record for record in records for _ in mutations]
        return self

    def watermark(self, partition: str, time: datetime) -> Self:
        """Say that a partition has reached an event time after the batch's records.

        It is stored with the position and never goes back. A time before 1970 counts as 1970. Watermarks
        need cluster version 5.
        """
        self._check_unsent()
        check_partition(partition)
        self._source.mark(partition, min(max(since_1970(time, "watermark") // MILLISECOND, 0), LAST_MS) + 1)
        return self

    def idle(self, partition: str) -> Self:
        """Let a partition hold no watermark back until its next record or watermark."""
        self._check_unsent()
        check_partition(partition)
        self._source.mark(partition, idle=True)
        return self

    def set_position(self, position: bytes) -> Self:
        """Store up to 4 KiB in the key groups of the mutations, for a job that does not use record."""
        self._check_unsent()
        if not isinstance(position, (bytes, bytearray)):
            raise invalid(f"use bytes, not {reprlib.repr(position)}", "position")
        check_size(position)
        self._source.position = Position(bytes(position))
        return self

    def _add_records(self, partition: str, offsets: list[int],
                     mutations: Iterable[pb.Mutation | Mutations]) -> list[Record]:
        """Return the records of the offsets. The caller appends one to the source for each mutation."""
        source, before = self._source, len(self._mutations)
        if type(partition) is not str or partition not in source.next:
            check_partition(partition)
        self.add(*mutations)
        source.records += [None] * (before - len(source.records))
        return source.note(partition, offsets)

    def _announce(self) -> None:
        """Note a call at once. A task that is cancelled before its first step runs none of its code."""
        if self._source.reads and not self._sent:
            with self._owner._lock:
                self._owner._announced[id(self._source)] = self._source

    def _function_of(self, state: int) -> str:
        declaration = self._api.declarations.get(state)
        return declaration.function if declaration else ""

    async def _send(self, era: Era, deadline: float) -> Flight:
        owner, api = self._owner, self._api
        refuse_in_function(api, NO_CONDITIONS)
        moves = bool(self._source.reads or self._source.position)
        try:
            with owner._lock:
                owner._check_order(self._source)
            async with owner._turns.take(deadline, "an earlier batch of the owner"):
                if self._source.marks:
                    await owner._require_version_5("a partition's watermark")
                with api.connection.eras.writing(era):
                    content = await self._content(deadline)
                    with owner._lock:
                        owner._check_usable()
                        content, self._move, self._skipped = owner._progress.plan(
                            content, self._source, owner._claim(owner._step + 1), self._function_of)
                        if moves := self._move is not None:
                            owner._step, owner._latest = owner._step + 1, self._move
                        self._step = owner._step
                    return await api.writer.start(content, era, deadline)
        except BaseException as e:  # at once, so that no batch passes one that was never sent
            with owner._lock:
                raise owner._fail(e, lost=moves)

    async def _finish(self, flight: Flight, deadline: float) -> Result:
        self._awaited = True
        try:
            return await super()._finish(flight, deadline)
        except Error:
            raise
        except BaseException as e:  # cancelled or interrupted, so nobody will learn the outcome
            owner = self._owner
            with owner._lock:
                raise owner._fail(e, lost=self._move is not None and self._step >= owner._loaded_at)

    async def _outcome(self, flight: Flight, deadline: float) -> Result:
        try:
            return self._without_idle(await super()._outcome(flight, deadline))
        except Error as e:
            errors = [part.error for part in e.result.parts] if e.result else [None]
            e = self._as_given(e)
            for error in (e, *errors):
                if error and error.reason != "precondition_failed" and (error.ordinal or 0) >= len(self):
                    error.ordinal = None
            unchanged = all(error and error.reason in _TRY_AGAIN and not isinstance(error, OutcomeUnknown)
                            for error in errors)
            owner = self._owner
            with owner._lock:
                if unchanged and self._awaited and self._move and owner._latest is self._move:
                    owner._progress.undo(self._move)
                    owner._latest = self._move = None
                lost = self._move is not None or isinstance(e, PositionMismatch)
                raise owner._fail(e, lost and self._step >= owner._loaded_at)

    def _as_given(self, error: Error) -> Error:
        """Advancing idle key groups does not make a batch partly applied."""
        if not error.result:
            return error
        result = self._without_idle(error.result)
        if isinstance(error, PartlyApplied) and not any(p.ordinals and not p.error for p in result.parts):
            failed = [part for part in result.parts if part.error]
            error = summary(Result(failed), [part.error for part in failed if part.error])
        error.result = result
        return error

    def _without_idle(self, result: Result) -> Result:
        """Leave out the mutations that advance idle key groups, which the caller has not given."""
        given = len(self)
        return Result([dataclasses.replace(part, ordinals=[n for n in part.ordinals if n < given])
                       for part in result.parts], self._skipped)


async def flush_owner(owner: OwnerCore[Any]) -> None:
    for groups in owner._slices():
        batch = OwnedBatchCore(owner).add(*map(owner.advance_op, groups))
        batch._source.flush = True
        await batch._commit()
