"""Reads and writes of keyed state. The nodes route them."""

from collections.abc import Iterable

from ._connection import Connection
from ._era import Era
from ._errors import Error, from_detail
from ._sessions import Sessions
from .v1 import state_pb2 as pb


class Routed:
    def __init__(self, connection: Connection, sessions: Sessions) -> None:
        self.connection, self._sessions = connection, sessions

    def read(self, *queries: pb.Query, deadline: float | None = None) -> pb.ReadResult:
        era = self.connection.eras.current
        request = pb.ReadRequest(route=True, metadata_revision=self.connection.revision, queries=queries)
        # A node answers rolled_back while it lags behind the shard.
        result = self.connection.call("State/Read", request, pb.ReadResult, deadline, also=("rolled_back",))
        self.connection.saw(barrier=result.token.barrier)
        if result.HasField("token"):
            era.saw(result.token.incarnation)
        for answer in result.answers:
            if answer.HasField("error"):
                raise from_detail(answer.error)
        return result

    def read_all(self, queries: list[pb.Query], deadline: float | None = None) -> list[pb.Answer]:
        """Read in as many parts as it takes for the answers to fit in messages, all in one incarnation."""
        deadline = deadline or self.connection.deadline()
        while True:
            parts = self._read_parts(queries, deadline)
            if len({part.token.incarnation for part in parts}) == 1:
                return [answer for part in parts for answer in part.answers]

    def _read_parts(self, queries: list[pb.Query], deadline: float) -> list[pb.ReadResult]:
        try:
            return [self.read(*queries, deadline=deadline)]
        except Error as e:
            if e.reason != "too_large" or len(queries) < 2:
                raise
        half = len(queries) // 2
        return self._read_parts(queries[:half], deadline) + self._read_parts(queries[half:], deadline)

    def write(self, mutations: Iterable[pb.Mutation], conditions: Iterable[pb.Precondition], era: Era,
              in_session: bool, deadline: float) -> None:
        request = pb.WriteRequest(
            route=True, mutations=mutations, preconditions=conditions,
            metadata_revision=self.connection.revision, barrier_seen=self.connection.barrier)
        if in_session:
            result = self._sessions.write("State/Write", request, pb.WriteResult, era, deadline)
        else:
            if era.incarnation is not None:
                request.incarnation, request.exact_incarnation = era.incarnation, True
            result = self.connection.call("State/Write", request, pb.WriteResult, deadline, writes=True,
                                          also=() if request.exact_incarnation else ("rolled_back",))
            era.saw(result.token.incarnation)
        self.connection.saw(barrier=result.token.barrier)
