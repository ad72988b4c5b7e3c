"""Batches of writes, and what becomes of them."""

import reprlib
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from ._api import Api
from ._era import Era
from ._errors import Error, OutcomeUnknown, PartlyApplied, from_detail, invalid, kind_of
from ._intercept import NO_CONDITIONS, Call, announce_writes, interceptor
from ._lane import Write
from ._operations import Mutations
from ._parts import Content
from ._writer import Flight
from .v1 import state_pb2 as pb


@dataclass(frozen=True)
class PartResult:
    """What became of a batch at one shard. The part was applied as a whole if `error` is None."""

    shard: int
    ordinals: list[int]  # the positions in the batch of the part's mutations
    error: Error | None
    replayed: bool  # an earlier attempt had decided it
    incarnation: int  # in which it was applied


@dataclass(frozen=True)
class Result:
    """One part for each shard. A shard that was merged during the call may have several.

    `skipped` is how many records of an owner's batch had mutations left out, because their key groups have
    them already. If it is every record, check that the source has not begun again at lower offsets.
    """

    parts: list[PartResult]
    skipped: int = 0


class BatchCore:
    """The logic of Batch."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._mutations: list[bytes] = []
        self._hashes: list[int] = []
        self._unhashed: dict[int, tuple[int, bytes]] = {}  # state and key, by ordinal
        self._common = pb.WriteRequest()  # what every part has
        self._sent = False

    def __len__(self) -> int:
        return len(self._mutations)

    def add(self, *mutations: pb.Mutation | Mutations) -> Self:
        """Append the results of *_op methods. The mutations of a key are applied in this order."""
        self._check_unsent()
        for mutation in mutations:
            if not isinstance(mutation, (pb.Mutation, Mutations)):
                raise invalid(f"use the result of a method such as set_op, not {reprlib.repr(mutation)}",
                              "mutations")
            if isinstance(mutation, pb.Mutation) and mutation.op == pb.MUTATION_OP_WATERMARK:
                raise invalid("a watermark has no key; use Keyspace.advance_watermark", "mutations")
        for mutation in mutations:
            if isinstance(mutation, Mutations):
                self._mutations += mutation._encoded
                self._hashes += mutation._hashes
                continue
            if not mutation.HasField("key_group"):
                self._unhashed[len(self._mutations)] = mutation.state, mutation.key
            self._mutations.append(mutation.SerializeToString())
            self._hashes.append(mutation.key_group)
        return self

    def require(self, *conditions: pb.Precondition) -> Self:
        """Append the results of if_* methods. They must hold before the batch, which becomes atomic."""
        self._check_unsent()
        for condition in conditions:
            if not isinstance(condition, pb.Precondition):
                raise invalid(f"use the result of a method such as if_equal, not {reprlib.repr(condition)}",
                              "conditions")
        self._common.preconditions.extend(conditions)
        return self

    def atomic(self) -> Self:
        """Apply all or nothing. The keys must share a shard, as those of one key group always do."""
        self._check_unsent()
        self._common.atomic = True
        return self

    def _check_unsent(self) -> None:
        if self._sent:
            raise invalid("it has been sent, and would be applied twice; make a new one", "batch")

    async def _content(self, deadline: float) -> Content:
        api, conditions = self._api, self._common.preconditions
        if conditions and not self._mutations:
            raise invalid("it has conditions but no mutation; add one", "batch")
        layout = (await api.router.ready(api.waiter, deadline)).layout
        if self._unhashed:
            hashes = await api.hashes(list(self._unhashed.values()), deadline)
            for ordinal, found in zip(self._unhashed, hashes):
                self._hashes[ordinal] = found
        guarded = await api.hashes([(c.state, c.key) for c in conditions], deadline) if conditions else []
        return Content(self._mutations, layout.groups(self._hashes), self._common.SerializeToString(),
                       self._common.atomic or bool(conditions), layout.groups(guarded))

    def _write_through(self, call: Call, era: Era) -> Flight:
        """Give the mutations to a consumer, and return a flight that has no parts."""
        if self._common.preconditions or self._common.HasField("ownership"):
            call.refuse(NO_CONDITIONS)
        for mutation in self._mutations:
            call.write(pb.Mutation.FromString(mutation))
        flight = Flight(self._api.writer, era, 0)
        flight.done.set()
        return flight

    async def _send(self, era: Era, deadline: float) -> Flight:
        if call := interceptor(self._api):
            return self._write_through(call, era)
        announce_writes(pb.Mutation.FromString(mutation).key for mutation in self._mutations)
        with self._api.connection.eras.writing(era):
            return await self._api.writer.start(await self._content(deadline), era, deadline)

    async def _start(self) -> Flight:
        """The batch is measured until it is resolved, or a wait for it times out."""
        metrics, began = self._api.connection.metrics, time.monotonic()
        with metrics.opening("write"):
            flight = await self._send_once(self._api.connection.deadline())
        if metrics.on:
            flight.unmeasured.append(began)
            flight.done.subscribe(lambda: _measure(self._api, flight, next(
                (write.failure.reason for write in flight.writes if write.failure), "")))
        return flight

    async def _send_once(self, deadline: float) -> Flight:
        self._check_unsent()
        self._sent = True
        try:
            return await self._send(self._api.connection.eras.current, deadline)
        except Error:
            self._sent = False
            raise

    async def _commit(self) -> Result:
        with self._api.connection.metrics.call("write"):
            return await self._send_and_wait(self._api.connection.deadline())

    async def _send_and_wait(self, deadline: float) -> Result:
        flight = await self._send_once(deadline)
        try:
            return await self._finish(flight, deadline)
        except Error as e:
            if e.reason != "session_ended" or isinstance(e, OutcomeUnknown):
                raise
        # The session had ended and nothing was applied, so the next one may have the batch.
        return await self._finish(await self._send(flight.era, deadline), deadline)

    async def _outcome(self, flight: Flight, deadline: float) -> Result:
        return await wait(self._api, flight, deadline)

    async def _finish(self, flight: Flight, deadline: float) -> Result:
        try:
            return await self._outcome(flight, deadline)
        finally:
            if not flight.done.is_set:  # the caller may have been cancelled
                self._api.writer.withdraw(flight)


class PendingCore:
    """The logic of Pending."""

    def __init__(self, batch: BatchCore, flight: Flight) -> None:
        self._batch, self._flight = batch, flight

    def done(self) -> bool:
        """Say whether every part is resolved. Call wait for the result."""
        return self._flight.done.is_set

    async def _wait(self, timeout: float | None) -> Result:
        return await self._batch._outcome(self._flight, self._batch._api.deadline(timeout))


def _measure(api: Api, flight: Flight, reason: str) -> None:
    with suppress(IndexError):
        api.connection.metrics.ended("write", flight.unmeasured.pop(), reason)


async def wait(api: Api, flight: Flight, deadline: float) -> Result:
    if not await api.writer.wait(flight, deadline):
        api.writer.withdraw(flight)
    with api.router.lock:
        result = Result([_part_result(write) for write in flight.writes])
    errors = [part.error for part in result.parts if part.error]
    if errors:
        _measure(api, flight, errors[0].reason)
    if errors or not api.writer.busy:  # a pipeline leaves it to the next tick: the SDK is quicker in bursts
        api.connection.metrics.publish()
    if not errors:
        return result
    ended = [error for error in errors if error.reason == "session_ended"]
    if ended:
        try:
            flight.era.check(await api.writer.incarnation(flight.era, deadline))
        except Error as cause:
            for error in ended:
                error.reason, error.message, _ = error.args = cause.args
    with api.connection.eras.writing(flight.era):
        raise summary(result, errors)


def _part_result(write: Write) -> PartResult:
    error = None
    if write.lane is not None:
        error = from_detail(write.lane.expired(), unknown=True)
    elif write.failure is not None:
        error = from_detail(write.failure, write.unknown)
    return PartResult(write.part.span.shard, write.part.ordinals, error, write.replayed,
                      write.token.incarnation if write.token else 0)


def summary(result: Result, errors: list[Error]) -> Error:
    """Only an OutcomeUnknown may have had an effect, so that is what a batch raises if any part has."""
    first = min(errors, key=lambda e: (
        e.reason != "rolled_back", e.reason != "fenced", not isinstance(e, OutcomeUnknown)))
    kind, message = type(first), first.message
    if applied := len(result.parts) - len(errors):
        kind = kind_of(first.reason, PartlyApplied)
        message += f"; {applied} of {len(result.parts)} parts were applied, see result"
    if any(isinstance(error, OutcomeUnknown) for error in errors):
        kind = kind_of(first.reason, OutcomeUnknown)
    whole = kind(first.reason, message, first.field)
    whole.result, whole.ordinal = result, first.ordinal
    return whole


async def commit_one_key(api: Api, mutations: Sequence[pb.Mutation],
                         conditions: Iterable[pb.Precondition] = ()) -> None:
    conditions = list(conditions) if (iterable := isinstance(conditions, Iterable)) else []
    if not iterable or not all(isinstance(condition, pb.Precondition) for condition in conditions):
        raise invalid("use a list of the results of methods such as if_equal", "conditions")
    if not all(isinstance(mutation, pb.Mutation) for mutation in mutations):
        raise invalid("use results of methods such as set_op for one key; many keys need Client.batch",
                      "mutations")
    if len({m.key for m in mutations} | {c.key for c in conditions}) != 1:
        raise invalid("a commit has one key, in any states and namespaces; use Client.batch for more",
                      "mutations")
    if not (api.direct or api.writer.busy or interceptor(api)):  # a routed write could overtake open batches
        announce_writes(mutation.key for mutation in mutations[:1])
        await api.write_routed(mutations, conditions)
        return
    await BatchCore(api).add(*mutations).require(*conditions).atomic()._commit()
