"""What the handles of one client share, and the choice between routed requests and the streams."""

import threading
from collections.abc import Awaitable, Callable, Iterable, Sequence

from google.protobuf.message import Message

from ._connection import Connection
from ._era import Era
from ._errors import Error, invalid
from ._intercept import interceptor
from ._interrupts import close_aside
from ._keygroups import key_hashes
from ._operations import Query
from ._reader import Read
from ._routed import Routed
from ._router import Router
from ._sessions import Sessions
from ._waiting import Exact, Waiter
from ._wire import fields
from ._writer import Writer
from .v1 import cluster_pb2, common_pb2, nonkeyed_pb2
from .v1 import state_pb2 as pb


class Api:
    """With `direct`, calls for one key use the streams too. Batches and scans always go to the leaders."""

    def __init__(self, connection: Connection, waiter: Waiter, direct: bool) -> None:
        self.connection, self.waiter, self.direct = connection, waiter, direct
        self.sessions = Sessions(connection)
        self.routed = Routed(connection, self.sessions)
        self.router = Router(connection)
        self.writer = Writer(self.router, self.sessions, waiter)
        # Each sends what a Joiner holds for a keyspace and era, so that no watermark overtakes it.
        self.before_watermark: dict[Callable[[], Awaitable[None]], tuple[str, Era]] = {}
        self.declarations: dict[int, common_pb2.Declaration] = {}  # as they were when last seen
        self._closing = threading.Lock()

    async def blocking[T](self, call: Callable[[], T]) -> T:
        self.connection.check_process()
        return await self.waiter.call(call)

    async def call[M: Message](self, method: str, request: Message, reply: type[M], writes: bool = False,
                               deadline: float | None = None) -> M:
        deadline = deadline or self.connection.deadline()  # before the call waits for a thread
        return await self.blocking(lambda: self.connection.call(method, request, reply, deadline, writes))

    def declared(self, declaration: common_pb2.Declaration) -> None:
        self.declarations[declaration.id] = declaration

    async def hashes(self, cells: Sequence[tuple[int, bytes]], deadline: float | None = None) -> list[int]:
        """Return the hashes of keys, each given with its state."""
        known = self.declarations
        if any(state not in known for state, _ in cells):  # another client's handle has made it
            request = cluster_pb2.ListStatesRequest(branched=True, jobs_and_timers=True)
            reply = await self.call("Cluster/ListStates", request, cluster_pb2.ListStatesResponse,
                                    deadline=deadline)
            self.connection.saw(revision=reply.revision)
            for declaration in reply.declarations:
                self.declared(declaration)
            if unknown := {state for state, _ in cells if state not in known}:
                raise Error("undeclared_state", f"no state has the id {min(unknown)}; open the state again")
        hashes = {state: key_hashes(known[state].key_type) for state in {state for state, _ in cells}}
        return [hashes[state][key] for state, key in cells]

    async def key_groups(self) -> int:
        return (await self.router.ready(self.waiter, self.connection.deadline())).layout.key_groups

    async def read_at(self, queries: list[bytes], hashes: list[int], deadline: float,
                      wait_ms: int = 0) -> Read:
        """Send each query to the shard of a key's hash, or of a key group in its place."""
        if call := interceptor(self):
            answered = Read(self.router, self.waiter, [], [])
            answered.answers = call.read(queries, hashes)
            return answered
        with self.connection.metrics.opening("read"):
            layout = (await self.router.ready(self.waiter, deadline)).layout
        read = Read(self.router, self.waiter, queries, layout.groups(hashes), wait_ms)
        await read.run(deadline)
        return read

    async def ask[T](self, query: Query[T]) -> T:
        if call := interceptor(self):
            return query._decode(call.read(query._encoded, query._hashes))
        deadline = self.connection.deadline()
        if self.direct:
            read = await self.read_at(query._encoded, query._hashes, deadline)
            return query._decode(read.checked())
        encoded = b"".join(fields(pb.ReadRequest.QUERIES_FIELD_NUMBER, query._encoded))
        queries = list(pb.ReadRequest.FromString(encoded).queries)
        with self.connection.metrics.call("read"):
            answers = await self.blocking(lambda: self.routed.read_all(queries, deadline))
        return query._decode(answers)

    async def ask_together(self, *queries: pb.Query, deadline: float) -> tuple[Sequence[pb.Answer], int]:
        """Return the answers to small queries for one key, and the incarnation that they are of."""
        if not self.direct:
            with self.connection.metrics.call("read"):
                result = await self.blocking(lambda: self.routed.read(*queries, deadline=deadline))
            return result.answers, result.token.incarnation
        hashes = await self.hashes([(query.state, query.key) for query in queries], deadline)
        read = await self.read_at([query.SerializeToString() for query in queries], hashes, deadline)
        return read.checked(), read.token.incarnation if read.token else 0

    async def write_routed(self, mutations: Sequence[pb.Mutation], conditions: Iterable[pb.Precondition] = (),
                           in_session: bool = True, began: Era | None = None) -> None:
        deadline = self.connection.deadline()
        with self.connection.metrics.call("write"), self.connection.eras.writing(began) as era:
            await self.blocking(lambda: self.routed.write(mutations, conditions, era, in_session, deadline))

    async def write_non_keyed(self, request: nonkeyed_pb2.NonKeyedWriteRequest) -> int:
        """Return the revision of the write."""
        deadline = self.connection.deadline()
        with self.connection.eras.writing() as era:
            position = await self.blocking(lambda: self.sessions.write(
                "NonKeyed/Write", request, nonkeyed_pb2.NonKeyedPosition, era, deadline))
        return self.saw_non_keyed(position)

    def saw_non_keyed(self, position: nonkeyed_pb2.NonKeyedPosition, read_in: Era | None = None) -> int:
        """Take in the position of an answer, and return its revision."""
        if read_in and position.HasField("incarnation"):
            read_in.saw(position.incarnation)
        self.connection.saw(position.revision.number, position.barrier)
        return position.revision.number

    def deadline(self, timeout: float | None) -> float:
        if timeout is None:
            return self.connection.deadline()
        if not isinstance(timeout, (int, float)) or not 0 <= timeout <= 3600:
            raise invalid(f"use 0 to 3600 seconds, not {timeout!r}", "timeout")
        return Exact(self.connection.deadline() - self.connection.timeout + timeout)

    def close(self) -> None:
        self.connection.check_process()
        self.connection.closing = True
        close_aside(self._close)

    def _close(self) -> None:
        with self._closing:
            self.connection.closer = threading.current_thread()
            try:
                self.router.close()
                self.sessions.close(self.writer.close())
            finally:
                self.connection.close()
                self.waiter.close()
            self.connection.threads.join()
