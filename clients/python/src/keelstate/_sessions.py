"""Exactly-once writes. Each write borrows a session, so a session has one write open."""

import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass

from ._connection import Connection, M
from ._errors import Error
from .v1 import cluster_pb2, nonkeyed_pb2, state_pb2

_RENEW_SECONDS = 30.0
_CLOSE_SECONDS = 2.0


@dataclass
class _Session:
    id: int
    renewed: float
    sequence: int = 0


class Sessions:
    """A pool of sessions. They are renewed when borrowed; idle ones expire."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._idle: deque[_Session] = deque()  # its appends and pops are thread-safe

    def write(self, method: str, request: state_pb2.WriteRequest | nonkeyed_pb2.NonKeyedWriteRequest,
              reply: type[M]) -> M:
        deadline = self._connection.deadline()
        session = self._borrow(deadline)
        session.sequence += 1
        request.session, request.sequence = session.id, session.sequence
        try:
            return self._connection.call(method, request, reply, deadline, writes=True)
        except Error as e:
            if e.reason in ("session_ended", "rolled_back"):
                for suspect in (session, *self._idle.copy()):
                    suspect.renewed -= _RENEW_SECONDS
            raise
        finally:
            self._idle.append(session)

    def _borrow(self, deadline: float) -> _Session:
        with suppress(IndexError):
            session = self._idle.pop()
            if time.monotonic() - session.renewed < _RENEW_SECONDS or self._renew(session, deadline):
                return session
        # The lease outlasts a write that starts just before a renewal is due.
        request = cluster_pb2.OpenSessionRequest(
            lease_ms=int(1000 * (2 * _RENEW_SECONDS + self._connection.timeout)))
        started = time.monotonic()
        opened = self._connection.call("Cluster/OpenSession", request, cluster_pb2.Session, deadline)
        self._connection.saw(revision=opened.revision)
        return _Session(opened.id, started)

    def _renew(self, session: _Session, deadline: float) -> bool:
        session.renewed = time.monotonic()
        request = cluster_pb2.KeepAliveSessionRequest(id=session.id)
        try:
            self._connection.call("Cluster/KeepAliveSession", request, cluster_pb2.Session, deadline)
        except Error as e:
            if e.reason != "session_ended":
                raise
            return False
        return True

    def close(self) -> None:
        deadline = min(self._connection.deadline(), time.monotonic() + _CLOSE_SECONDS)
        with suppress(Error, IndexError):  # sessions that stay open expire
            while True:
                request = cluster_pb2.CloseSessionRequest(id=self._idle.pop().id)
                self._connection.call(
                    "Cluster/CloseSession", request, cluster_pb2.CloseSessionResponse, deadline)
