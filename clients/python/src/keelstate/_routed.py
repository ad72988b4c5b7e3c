"""Reads and writes of keyed state. The nodes route them."""

from collections.abc import Iterable

from ._connection import Connection
from ._errors import from_detail
from ._sessions import Sessions
from .v1 import state_pb2 as pb


class Routed:
    def __init__(self, connection: Connection, sessions: Sessions) -> None:
        self.connection, self._sessions = connection, sessions

    def read(self, *queries: pb.Query, deadline: float | None = None) -> list[pb.Answer]:
        request = pb.ReadRequest(route=True, metadata_revision=self.connection.revision, queries=queries)
        result = self.connection.call("State/Read", request, pb.ReadResult, deadline)
        self.connection.saw(barrier=result.token.barrier)
        for answer in result.answers:
            if answer.HasField("error"):
                raise from_detail(answer.error)
        return list(result.answers)

    def write(self, *mutations: pb.Mutation, conditions: Iterable[pb.Precondition] = (),
              in_session: bool = True) -> None:
        request = pb.WriteRequest(
            route=True, mutations=mutations, preconditions=conditions,
            metadata_revision=self.connection.revision, barrier_seen=self.connection.barrier)
        if in_session:
            result = self._sessions.write("State/Write", request, pb.WriteResult)
        else:
            result = self.connection.call("State/Write", request, pb.WriteResult, writes=True)
        self.connection.saw(barrier=result.token.barrier)
