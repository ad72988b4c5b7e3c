"""Pipelined, exactly-once writes: one session, with a lane for each shard."""

import threading
import time
from contextlib import suppress
from functools import partial

from ._era import Era
from ._errors import Error, closed, refusal
from ._interrupts import held, uninterrupted
from ._lane import Lane, Write
from ._parts import DIVIDED, Content, Part, cut
from ._router import Router
from ._sessions import Session, Sessions
from ._topology import Layout, Span
from ._waiting import Signal, Turns, Waiter, wait_renewed
from .v1.common_pb2 import ErrorDetail

_MAX_OPEN_BYTES = 64 << 20
_MAX_OPEN_BATCHES = 4096
_TICK_SECONDS = 0.25
_EXPIRED = refusal("session_ended", "the session's lease has expired")
_OUTLIVED = refusal("session_ended", "the cluster was rolled back or recovered")


class Flight:
    """A batch on its way. The router's lock guards it until `done` is set."""

    def __init__(self, writer: Writer, era: Era, size: int) -> None:
        self.era, self.size = era, size
        self.writes: list[Write] = []
        self.open = 0
        self.done = Signal()
        self.unmeasured: list[float] = []  # when it was started; one thread can pop that
        self._writer = writer

    def settle(self, write: Write, successors: list[Write]) -> None:
        if successors:
            self.writes.remove(write)
            self.writes += successors
        self.open += len(successors) - 1
        write.lane, write.owner = None, _settled  # cycles would keep the batch until a collection
        if not self.open:
            self._writer.land(self)


def _settled(write: Write, successors: list[Write]) -> None:
    raise AssertionError(f"write {write.number} was resolved twice")


class Writer:
    """It has a thread for pauses and timeouts while writes are open."""

    def __init__(self, router: Router, sessions: Sessions, waiter: Waiter) -> None:
        self._router, self._sessions, self._waiter = router, sessions, waiter
        self._admission, self._opening = Turns(waiter, self.renewed), Turns(waiter)
        # The router's lock guards the rest.
        self._session: Session | None = None
        self._lanes: dict[Span, Lane] = {}  # all are of the router's layout
        self._flights: set[Flight] = set()
        self._bytes = 0
        self._room = Signal()
        self._clock = threading.Condition(router.lock)
        self._ticking = self._renewing = False
        router.on_layout = self._follow_layout

    @property
    def busy(self) -> bool:
        return bool(self._flights)

    def renewed(self) -> float:
        """Return until when calls may wait for earlier writes that a quota's rate slows."""
        with self._router.lock:
            return max((lane.renewed for lane in self._lanes.values()), default=0.0)

    async def wait(self, flight: Flight, deadline: float) -> bool:
        """Say whether a batch is resolved in time."""
        def renewed() -> float:
            with self._router.lock:
                return min((write.lane.renewed for write in flight.writes if write.lane), default=0.0)

        return await wait_renewed(self._waiter, flight.done, deadline, renewed) or flight.done.is_set

    async def start(self, content: Content, era: Era, deadline: float) -> Flight:
        """Send a batch, once there is a session and room. If this raises, nothing was sent."""
        layout = self._router.topology.layout
        parts = cut(content, layout)
        if self._admission.idle and (flight := self._admit(parts, layout, era)):
            return flight
        async with self._admission.take(deadline, "earlier writes to be sent"):
            while True:
                await self._have_session(era, deadline)
                if layout is not self._router.topology.layout:
                    layout = self._router.topology.layout
                    parts = cut(content, layout)
                room = self._room = Signal()
                if flight := self._admit(parts, layout, era):
                    return flight
                if self._full() and not await wait_renewed(self._waiter, room, deadline, self.renewed):
                    raise Error("deadline", "the timeout passed while too many earlier writes were open; "
                                "check the cluster's status, or use a longer timeout")

    def _full(self) -> bool:
        return self._bytes >= _MAX_OPEN_BYTES or len(self._flights) >= _MAX_OPEN_BATCHES

    def _usable(self, era: Era) -> Session | None:
        session = self._session
        return session if session and not self._outlived(session, era) and not session.due() else None

    def _outlived(self, session: Session, era: Era) -> bool:
        return session.incarnation < max(era.floor, era.incarnation or 0, self._router.topology.incarnation)

    def _admit(self, parts: list[Part], layout: Layout, era: Era) -> Flight | None:
        """Number all parts in one step, so that batches have the same order at every shard."""
        with self._router.lock:
            if self._router.connection.closing:
                raise closed()
            session = self._usable(era)
            if session is None or self._full() or layout is not self._router.topology.layout:
                return None
            era.check(session.incarnation)
            era.saw(session.incarnation)
            flight = Flight(self, era, sum(len(part.encoded) for part in parts))
            if not parts:
                flight.done.set()
                return flight
            if not self._ticking:
                self._router.spawn(self._keep_time, "clock")
                self._ticking = True
            self._launch(flight, session, parts)
            return flight

    def _launch(self, flight: Flight, session: Session, parts: list[Part]) -> None:
        open_bytes = self._bytes
        try:
            self._flights.add(flight)
            self._bytes += flight.size
            flight.open = len(parts)
            for part in parts:
                session.sequence += 1
                flight.writes.append(Write(part, session.sequence, flight.settle))
                self._lane(session, part.span).add(flight.writes[-1])
            for part in parts:
                self._lanes[part.span].pump()
        except BaseException:  # a signal's handler may raise at any step
            self._flights.discard(flight)
            self._bytes = open_bytes
            for lane in self._lanes.values():
                lane.forget(flight.writes)
            raise

    def land(self, flight: Flight) -> None:
        self._flights.remove(flight)
        self._bytes -= flight.size
        flight.done.set()
        self._room.set()

    def withdraw(self, flight: Flight) -> None:
        """Take back the parts that no attempt can have applied. The others stay open."""
        if not held(self._router.lock):  # the garbage collector may end a call in any thread
            uninterrupted(lambda: self._withdraw(flight))

    def _withdraw(self, flight: Flight) -> None:
        with self._router.lock:
            for write in flight.writes:
                if write.lane is not None:
                    write.lane.withdraw(write)

    async def flush(self, deadline: float, groups: range | None = None) -> None:
        """Wait until the batches so far are resolved: all, or those that are open at shards of `groups`."""
        with self._router.lock:
            flights = [flight for flight in self._flights if groups is None or any(
                write.lane and write.lane.span.lo < groups.stop and groups.start < write.lane.span.hi
                for write in flight.writes)]
        for flight in flights:
            if not await self.wait(flight, deadline):
                raise Error("deadline", "the timeout passed while earlier writes were open; "
                            "check the cluster's status, and call again")

    async def incarnation(self, era: Era, deadline: float) -> int:
        """Return that of a session that works now, or 0 if the cluster does not say."""
        with suppress(Error):
            return (await self._have_session(era, deadline)).incarnation
        return 0

    async def _have_session(self, era: Era, deadline: float) -> Session:
        async with self._opening.take(deadline, "a session"):
            while (session := self._usable(era)) is None:
                await self._waiter.call(lambda: self._mend_session(era, deadline))
            return session

    def _mend_session(self, era: Era, deadline: float) -> None:
        if (session := self._session) is None:
            session, topology = self._sessions.open(deadline)
            self._router.learn(topology)
            with self._router.lock:
                if self._router.closed:
                    raise closed()
                self._session = self._session or session  # a cancelled call may have opened one too
            if self._outlived(session, era):  # a shard has heard of a rollback before the node that answered
                self._router.connection.pause(0.05)
        elif self._outlived(session, era):
            uninterrupted(partial(self._give_up, session, _OUTLIVED))
        else:
            self._renew(session, deadline)

    def _renew(self, session: Session, deadline: float) -> None:
        if not self._sessions.renew(session, deadline):
            uninterrupted(partial(self._give_up, session, _EXPIRED))

    def _give_up(self, session: Session, why: ErrorDetail) -> None:
        with self._router.lock:
            self._end(session, why)

    def close(self) -> list[Session]:
        """Fail what is open, and return the session to close. The router is closed."""
        with self._router.lock:
            sessions = [self._session] if self._session else []
            for session in sessions:
                self._end(session, refusal("closed", "the client was closed before the write was resolved"))
            self._clock.notify()
            return sessions

    def _keep_time(self) -> None:
        with self._router.lock:
            try:
                while not self._router.closed:
                    now = time.monotonic()
                    wake = now + _TICK_SECONDS
                    for lane in self._lanes.values():
                        lane.tick(now)
                        wake = min(wake, lane.resume_at or wake)
                    if self._session and self._session.due() and not self._renewing:
                        self._router.spawn(self._keep_alive, "session")
                        self._renewing = True
                    if not self._clock.wait(wake - now) and not self._flights:
                        return
            finally:
                self._ticking = False

    def _keep_alive(self) -> None:
        try:
            with suppress(Error):  # a write finds out whether the lease has run out
                if session := self._session:
                    self._renew(session, self._router.connection.deadline())
        finally:
            self._renewing = False

    # The caller of the remaining methods holds the router's lock.

    def _lane(self, session: Session, span: Span) -> Lane:
        if span not in self._lanes:
            self._lanes[span] = Lane(
                self._router, session, span, self._clock.notify, lambda why: self._end(session, why))
        return self._lanes[span]

    def _end(self, session: Session, why: ErrorDetail) -> None:
        """Nothing that is open may be sent under another session, which would apply it again."""
        if session is self._session:
            lanes, self._lanes, self._session = self._lanes, {}, None
            for lane in lanes.values():
                for write in lane.abandon():
                    lane.refuse(write, why)

    def _follow_layout(self) -> None:
        """Move the open writes of all outdated lanes in one step.

        So the first request to a merged shard already has the floor of both sides.
        """
        if (session := self._session) is None or self._router.closed:
            return
        layout = self._router.topology.layout
        outdated = [self._lanes.pop(span) for span in list(self._lanes) if layout.find(span.lo) != span]
        kept = set(self._lanes)
        for lane in outdated:
            for write in lane.abandon():
                divided = write.part.divided(layout)
                if divided and not write.maybe:
                    lane.refuse(write, DIVIDED)
                    continue
                parts = write.part.recut(layout)
                write.owner(write, [
                    self._lane(session, part.span).adopt(part, write, len(parts), divided) for part in parts])
        for span in self._lanes.keys() - kept:
            self._lanes[span].window.sort(key=lambda write: write.number)
            self._lanes[span].pump()
