"""Exactly-once writes. Each write borrows a session, so a session has one write open."""

import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass

from google.protobuf.message import Message

from ._connection import Connection
from ._era import Era
from ._errors import Error
from .v1 import cluster_pb2, nonkeyed_pb2, state_pb2

_RENEW_SECONDS = 30.0
_CLOSE_SECONDS = 2.0


@dataclass
class Session:
    id: int
    renewed: float
    incarnation: int  # the only one in which its writes can apply
    lease: float  # in seconds, as granted
    sequence: int = 0

    def due(self) -> bool:
        return time.monotonic() - self.renewed >= min(_RENEW_SECONDS, self.lease / 2)


class Sessions:
    """A pool of sessions. They are renewed when borrowed; idle ones expire."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._idle: deque[Session] = deque()  # its appends and pops are thread-safe

    def write[M: Message](self, method: str,
                          request: state_pb2.WriteRequest | nonkeyed_pb2.NonKeyedWriteRequest,
                          reply: type[M], era: Era, deadline: float) -> M:
        session = self._borrow(era, deadline)
        try:
            era.check(session.incarnation)
            era.saw(session.incarnation)
            session.sequence += 1
            request.session, request.sequence = session.id, session.sequence
            return self._connection.call(method, request, reply, deadline, writes=True)
        except Error as e:
            if e.reason in ("session_ended", "rolled_back"):
                for suspect in (session, *self._idle.copy()):
                    suspect.renewed -= _RENEW_SECONDS
            if e.reason == "session_ended":
                era.check(self._incarnation_now(deadline), type(e))
            raise
        finally:
            self._idle.append(session)

    def _incarnation_now(self, deadline: float) -> int:
        """Return 0 if the cluster does not say. The next write then finds it out."""
        try:
            session = self.open(deadline)[0]
        except Error:
            return 0
        self._idle.appendleft(session)
        return session.incarnation

    def _borrow(self, era: Era, deadline: float) -> Session:
        with suppress(IndexError):
            while True:
                session = self._idle.pop()
                if session.incarnation >= max(era.floor, era.incarnation or 0) and (
                        not session.due() or self.renew(session, deadline)):
                    return session
        return self.open(deadline)[0]

    def open(self, deadline: float) -> tuple[Session, cluster_pb2.Topology]:
        # The lease outlasts a write that starts just before a renewal is due.
        request = cluster_pb2.OpenSessionRequest(
            lease_ms=int(1000 * (2 * _RENEW_SECONDS + self._connection.timeout)))
        started = time.monotonic()
        opened = self._connection.call("Cluster/OpenSession", request, cluster_pb2.Session, deadline)
        self._connection.saw(revision=opened.revision)
        # If the incarnation has changed again since, the session has ended and applies nothing.
        since = cluster_pb2.GetTopologyRequest(min_revision=opened.revision)
        topology = self._connection.call("Cluster/GetTopology", since, cluster_pb2.Topology, deadline)
        return Session(opened.id, started, topology.incarnation, opened.lease_ms / 1000), topology

    def renew(self, session: Session, deadline: float) -> bool:
        started = time.monotonic()
        request = cluster_pb2.KeepAliveSessionRequest(id=session.id)
        try:
            self._connection.call("Cluster/KeepAliveSession", request, cluster_pb2.Session, deadline)
        except Error as e:
            if e.reason != "session_ended":
                raise
            return False
        session.renewed = started
        return True

    def close(self, others: list[Session]) -> None:
        """Close the pool's sessions and some that were opened for other use."""
        deadline = min(self._connection.deadline(), time.monotonic() + _CLOSE_SECONDS)
        with suppress(Error, IndexError):  # sessions that stay open expire
            while True:
                request = cluster_pb2.CloseSessionRequest(id=(others or self._idle).pop().id)
                self._connection.call(
                    "Cluster/CloseSession", request, cluster_pb2.CloseSessionResponse, deadline)
