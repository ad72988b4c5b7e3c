"""The writes of one session to one shard, in order. raftfsm/DESIGN.md has the shard's side of the rules.

Everything here runs under the router's lock and does no I/O.
"""

import time
from collections.abc import Callable
from functools import partial

from ._connection import ATTEMPT_SECONDS
from ._errors import refusal
from ._parts import DIVIDED, Part
from ._pipe import WRITES, Pipe
from ._retries import MAX_INTERNAL
from ._router import NO_REPLICA, Pace, Router
from ._sessions import Session
from ._topology import Route, Span
from .v1 import common_pb2, state_pb2
from .v1.common_pb2 import OUTCOME_NOT_APPLIED, ErrorDetail

_WINDOW = 512  # below the number of records that a shard keeps of a session
_LEADER_GRACE_SECONDS = 0.5
_RAMP_START = 4
# These hold for all attempts: the session records them, or each attempt would get them.
_CONCLUSIVE = frozenset((
    "precondition_failed", "invalid_argument", "too_large", "wrong_kind", "out_of_range", "conflict",
    "not_found", "unsupported", "session_forgotten_number", "fenced", "position_mismatch"))
_OF_ONE_NODE = ("closed", "identity_mismatch", "unauthenticated")


def _final(why: ErrorDetail) -> bool:
    """Going by the detail covers the reasons of later releases too."""
    refused = not why.retryable and why.outcome == OUTCOME_NOT_APPLIED and why.reason not in _OF_ONE_NODE
    return refused or why.reason in _CONCLUSIVE


class Write:
    """One part under one number of the session."""

    __slots__ = ("part", "number", "owner", "lane", "resolved", "token", "replayed", "failure", "unknown",
                 "flight", "maybe", "piece", "gate", "internal", "refusers")

    def __init__(self, part: Part, number: int, owner: Callable[[Write, list[Write]], None]) -> None:
        """`owner` hears when the write is resolved, and which writes continue it, if any."""
        self.part, self.number, self.owner = part, number, owner
        self.lane: Lane | None = None
        self.resolved = self.replayed = self.unknown = False
        self.token: common_pb2.Token | None = None
        self.failure: ErrorDetail | None = None
        self.flight: tuple[Pipe, int] | None = None  # the unanswered attempt
        self.maybe = False  # an earlier attempt may have been applied
        self.piece = False  # other writes have the same number
        # The shard's record of this number does not prove that the writes before it were
        # executed. Nothing is sent behind it until it has left the window.
        self.gate = False
        self.internal = 0
        self.refusers: set[str] = set()


class Lane:
    """While it flows, a write is sent at once, behind those that are open.

    The first answer that calls for another attempt breaks it. Then nothing is sent until every attempt
    is answered or given up. After a pause, all open writes are sent again in order.
    """

    def __init__(self, router: Router, session: Session, span: Span, on_pause: Callable[[], None],
                 on_session_end: Callable[[ErrorDetail], None]) -> None:
        self.span = span
        self.pace = Pace("write")
        self.window: list[Write] = []  # by number, from the lowest open one
        self.resume_at: float | None = None
        self._router, self._session = router, session
        self._on_pause, self._on_session_end = on_pause, on_session_end
        self._passed = 0  # how many writes of the window were sent since the last pause
        self._in_flight = 0
        # After a refusal by a quota, most of a whole window would be refused again. So only this many
        # are in flight, and one more with each success, until none is held back. 0 is no limit.
        self._ramp = 0
        self._broken = False
        self._route: Route | None = None  # of all attempts in flight
        self._progress = 0.0
        # While a quota's rate slows the lane, each applied write gives the others a new timeout.
        self.renewed = self._throttled_until = 0.0

    def add(self, write: Write) -> None:
        write.lane = self
        self.window.append(write)

    def forget(self, writes: list[Write]) -> None:
        """Undo any part of `add` and `pump` for the newest writes. The lock was held since, so none left."""
        while self.window and self.window[-1] in writes:
            if flight := self.window.pop().flight:
                flight[0].recall(flight[1])
        self._passed = min(self._passed, len(self.window))
        self._in_flight = sum(write.flight is not None for write in self.window)

    def pump(self) -> None:
        """Send what may be sent, or start the pause of a broken lane."""
        window = self.window
        while not self._broken and self._passed < min(len(window), _WINDOW):
            if self._passed and window[self._passed - 1].gate or 0 < self._ramp <= self._in_flight:
                break
            if self._in_flight and self._route and self._route.link and self._route.link.retired:
                break  # the next write takes the new link, where it could overtake those on the old one
            if not window[self._passed].resolved:
                self._send(self._passed)
            self._passed += 1
        if not self._broken and self._passed >= len(window):
            self._ramp = 0
        if self._broken and not self._in_flight and self.resume_at is None:
            self.resume_at = time.monotonic() + self.pace.next()
            self._on_pause()

    def _send(self, index: int) -> None:
        router, write = self._router, self.window[index]
        if not self._in_flight or self._route is None:
            self._route, self._progress = router.route(self.span.lo), time.monotonic()
        route = self._route
        if not route.link:
            self._break(route, NO_REPLICA)
            return
        # What is resolved needs no place in the order: if it was not executed by now, the
        # shard refuses it as too old once a newer number is.
        while index and self.window[index - 1].resolved:
            index -= 1
        header = state_pb2.WriteRequest(
            shard=self.span.shard, epoch=route.epoch, incarnation=self._session.incarnation,
            session=self._session.id, sequence=write.number, floor=self.window[0].number,
            previous=self.window[index - 1].number if index else 0,
            barrier_seen=router.connection.barrier, metadata_revision=router.connection.revision)
        pipe = router.pipe(route.link, WRITES)
        request = header.SerializeToString() + write.part.encoded
        write.flight = pipe, pipe.next_tag  # first, so that `forget` finds whatever is queued
        pipe.send(request, partial(self._answer, write, route))
        self._in_flight += 1

    def _answer(self, write: Write, route: Route, result: state_pb2.WriteResult | None,
                why: ErrorDetail | None) -> None:
        """`result` is None if the stream has failed."""
        write.flight = None
        self._in_flight -= 1
        self._progress = time.monotonic()
        if result is not None:
            write.replayed = result.replayed
            if result.token.barrier > self._router.connection.barrier:
                self._router.connection.saw(barrier=result.token.barrier)
        if why is not None:
            self._refused(write, route, why, answered=result is not None)
        elif result is not None:
            self._router.answered(route)
            write.token = result.token
            self._ramp += self._ramp > 0
            if self._progress < self._throttled_until:
                self.renewed = self._progress + self._router.connection.timeout
            self._decided(write, None, False)
        self.pump()

    def _refused(self, write: Write, route: Route, why: ErrorDetail, answered: bool) -> None:
        unknown = why.outcome != OUTCOME_NOT_APPLIED
        write.internal += answered and why.reason == "internal"
        if answered and why.reason == "session_ended":
            self._on_session_end(why)
        elif answered and (why.reason, why.field) == ("wrong_range", "atomic"):
            self._decided(write, DIVIDED, False)
        elif _final(why) and (answered or why.reason == "permission_denied"):
            if why.reason == "rolled_back":
                self._router.refresh()
            unrecorded = write.maybe and not write.replayed and why.reason not in _CONCLUSIVE
            self._decided(write, why, unknown or unrecorded)
        elif write.internal >= MAX_INTERNAL or self._router.turned_away(route, why, write.refusers):
            self._resolve(write, why, unknown or write.maybe)
        else:
            write.maybe |= unknown
            if (why.reason, why.field) == ("overloaded", "quota"):
                self._ramp = _RAMP_START
                self._throttled_until = self._progress + self._router.connection.timeout
            self._break(route, why)

    def _break(self, route: Route, why: ErrorDetail) -> None:
        self._broken = True
        self._router.failed(route, why, self.pace)

    def _decided(self, write: Write, failure: ErrorDetail | None, unknown: bool) -> None:
        if self.pace.why is not None and not self._broken:
            self.pace = Pace("write")
        self._resolve(write, failure, unknown)

    def _resolve(self, write: Write, failure: ErrorDetail | None, unknown: bool) -> None:
        write.resolved, write.failure, write.unknown = True, failure, unknown
        gone = 0
        while gone < len(self.window) and self.window[gone].resolved:
            gone += 1
        del self.window[:gone]
        self._passed = max(self._passed - gone, 0)
        write.owner(write, [])

    def tick(self, now: float) -> None:
        """End a pause that is over, and give up a node that is silent."""
        if self.resume_at is not None and now >= self.resume_at:
            self.resume_at, self._broken, self._passed = None, False, 0
        elif self._in_flight and self._route and now - self._progress > _LEADER_GRACE_SECONDS:
            replaced = self._router.leader(self.span.shard) not in ("", self._route.node)
            if replaced or now - self._progress > ATTEMPT_SECONDS:
                self.abandon()
                self._break(self._route, refusal("deadline", f"{self._route.address} does not answer"))
            else:
                self._router.refresh()
        self.pump()

    def abandon(self) -> list[Write]:
        """Stop sending and waiting for answers. Return the open writes."""
        self._broken, self._in_flight = True, 0
        for write in self.window:
            if write.flight:
                write.maybe |= not write.flight[0].drop(write.flight[1])
                write.flight = None
        return [write for write in self.window if not write.resolved]

    def withdraw(self, write: Write) -> None:
        """Take back an open write if no attempt can have applied it.

        Writes that name it as their predecessor are refused, and sent again.
        """
        if write.maybe or write.flight and not write.flight[0].recall(write.flight[1]):
            return
        if write.flight:
            write.flight = None
            self._in_flight -= 1
        self._resolve(write, self.expired(), False)
        self.pump()

    def expired(self) -> ErrorDetail:
        """Describe the timeout of an open write."""
        pace = self.pace
        if pace.why is None and self._route:
            pace = Pace()
            pace.note(refusal("deadline", f"{self._route.address} does not answer"))
        return pace.expired()

    def refuse(self, write: Write, why: ErrorDetail) -> None:
        """End a write of an abandoned lane."""
        self._resolve(write, why, write.maybe)

    def _inherit(self, old: Lane) -> None:
        """Keep the patience that a quota has given to a lane that a split or merge has ended."""
        self.renewed = max(self.renewed, old.renewed)
        self._throttled_until = max(self._throttled_until, old._throttled_until)

    def adopt(self, part: Part, old: Write, siblings: int, divided: bool) -> Write:
        """Continue a part of a write whose shard was split or merged, under the same number."""
        if old.lane:
            self._inherit(old.lane)
        write = Write(part, old.number, old.owner)
        write.maybe, write.piece = old.maybe, old.piece or siblings > 1
        # After a merge the shard may have a record of the number from one side only.
        # A divided atomic write only asks for its outcome and leaves no record.
        merged = self.span.lo < old.part.span.lo or self.span.hi > old.part.span.hi
        write.gate = old.gate or merged and (write.maybe or write.piece) or divided
        self.add(write)
        return write
