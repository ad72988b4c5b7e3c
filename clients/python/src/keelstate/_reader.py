"""Linearizable reads at the leaders of the shards."""

import time
from collections.abc import Iterator
from functools import partial
from typing import Any

import grpc

from ._connection import ATTEMPT_SECONDS
from ._errors import Error, closed, from_detail, refusal
from ._fork import using_grpc
from ._link import Link
from ._pipe import READS, Pipe
from ._router import NO_REPLICA, Pace, Router
from ._topology import Route
from ._waiting import Signal, Waiter
from ._wire import fields
from .v1 import common_pb2
from .v1 import state_pb2 as pb

_MAX_QUERIES = 1000
_MAX_BYTES = 8 << 20
_MAX_BROKEN_STREAMS = 3
# A read has no effect, so an unknown outcome is no obstacle.
_AGAIN = ("unavailable", "outcome_unknown", "deadline", "closed", "disk_failed")
_UNANSWERED = pb.Answer()


def read_again(router: Router, route: Route, why: common_pb2.ErrorDetail, refusers: set[str]) -> bool:
    """Say whether another attempt may succeed. The caller holds the router's lock."""
    everywhere = router.turned_away(route, why, refusers)
    return why.retryable or why.reason in _AGAIN if everywhere is None else not everywhere


class _Request:
    """One attempt with some queries for one shard."""

    def __init__(self, route: Route, positions: list[int], encoded: bytes) -> None:
        self.route, self.positions, self.encoded = route, positions, encoded
        self.result: pb.ReadResult | None = None
        self.failure: common_pb2.ErrorDetail | None = None
        self.flight: tuple[Pipe, int] | None = None
        self.done = Signal()
        self._call: Any = None
        self._cancelled = False

    def follow(self, call: Any) -> pb.ReadResult:
        """Wait for a unary call, unless the request is cancelled."""
        self._call = call
        if self._cancelled:
            call.cancel()
        result: pb.ReadResult = call.result()
        return result

    def cancel(self) -> None:
        self._cancelled = True
        if self._call is not None:
            self._call.cancel()

    def answer(self, result: pb.ReadResult | None, failure: common_pb2.ErrorDetail | None) -> None:
        self.result, self.failure, self.flight = result, failure, None
        self.done.set()


def _chunks(positions: list[int], queries: list[bytes]) -> Iterator[tuple[list[int], bytes]]:
    for start in range(0, len(positions), _MAX_QUERIES):
        chunk = positions[start:start + _MAX_QUERIES]
        encoded = b"".join([queries[i] for i in chunk])
        if len(encoded) <= _MAX_BYTES:
            yield chunk, encoded
        elif len(chunk) == 1:
            raise Error("too_large", f"a query has {len(encoded)} bytes; use a shorter key", "queries")
        else:
            yield from _chunks(chunk[:len(chunk) // 2], queries)
            yield from _chunks(chunk[len(chunk) // 2:], queries)


class Read:
    """One call: any number of encoded queries, each for the shard of its key group.

    All answers are of one incarnation. A query that has failed has an answer with an error. With `wait_ms`
    the requests are unary, so that a node may hold them without delaying a stream.
    """

    def __init__(self, router: Router, waiter: Waiter, queries: list[bytes], groups: list[int],
                 wait_ms: int = 0, pace: Pace | None = None) -> None:
        self.answers = [_UNANSWERED] * len(queries)
        self.token: common_pb2.Token | None = None  # of one of the requests
        self._router, self._waiter, self._groups, self._wait_ms = router, waiter, groups, wait_ms
        self._queries = fields(pb.ReadRequest.QUERIES_FIELD_NUMBER, queries)
        self._pace = pace or Pace()
        self._refusers: set[str] = set()
        self._broken_streams = 0
        self._failed = False  # some answer has had an error

    def checked(self, start: int = 0, stop: int | None = None) -> list[pb.Answer]:
        """Return some answers, or raise the first of their errors."""
        answers = self.answers[start:stop]
        for answer in answers if self._failed else ():
            if answer.HasField("error"):
                error = from_detail(answer.error)
                error.ordinal = None  # it counts within one request
                raise error
        return answers

    async def run(self, deadline: float) -> None:
        # The caller raises the errors of answers when it takes them, and here they are only counted.
        ran = False
        try:
            with self._router.connection.metrics.call("read"):
                await self._run(deadline)
                ran = True
                if self._failed:
                    self.checked()
        except Error:
            if not ran:
                raise

    async def _run(self, deadline: float) -> None:
        connection = self._router.connection
        era = connection.eras.current
        todo = list(range(len(self._queries)))
        while todo:
            requests = self._plan(todo)
            await self._exchange(requests, deadline)
            with self._router.lock:
                todo = sorted(position for request in requests for position in self._take_in(request))
            tokens = [r.result.token for r in requests if r.result is not None and r.failure is None]
            for token in tokens:
                connection.saw(barrier=token.barrier)
                self.token = self.token or token
            if self.token and any(token.incarnation != self.token.incarnation for token in tokens):
                todo, self.token = list(range(len(self._queries))), None
            if todo and any(request.failure is not None for request in requests):
                resume = time.monotonic() + self._pace.next()
                await self._waiter.wait(Signal(), min(resume, deadline))
            if todo and time.monotonic() >= deadline:
                self._fail(todo, self._pace.expired())
                break
        if self.token:
            era.saw(self.token.incarnation)

    def _plan(self, todo: list[int]) -> list[_Request]:
        router, requests = self._router, []
        for span, share in router.topology.layout.divide(self._groups, todo):
            with router.lock:
                route = router.route(span.lo)  # if the layout has just changed, the shard refuses
            header = pb.ReadRequest(
                shard=route.span.shard, epoch=route.epoch, incarnation=route.incarnation,
                metadata_revision=router.connection.revision, wait_ms=self._wait_ms).SerializeToString()
            for chunk, body in _chunks(share, self._queries):
                requests.append(_Request(route, chunk, header + body))
        return requests

    async def _exchange(self, requests: list[_Request], deadline: float) -> None:
        router, abandoned = self._router, False
        try:
            with router.lock:
                if router.connection.closing:
                    raise closed()
                for request in requests:
                    if not request.route.link:
                        request.answer(None, NO_REPLICA)
                    elif self._wait_ms:
                        router.spawn(partial(self._call, request, request.route.link), "read")
                    else:
                        pipe = router.pipe(request.route.link, READS)
                        request.flight = pipe, pipe.send(request.encoded, request.answer)
            silent: set[str] = set()
            for request in requests:
                patience = 0 if request.route.node in silent else ATTEMPT_SECONDS + self._wait_ms / 1000
                if not await self._waiter.wait(request.done, min(time.monotonic() + patience, deadline)):
                    silent.add(request.route.node)
        except GeneratorExit:
            abandoned = True  # maybe by the garbage collector, in a thread that holds the lock
            raise
        finally:
            if not abandoned:
                self._give_up(requests)
            for request in requests:
                request.cancel()

    def _give_up(self, requests: list[_Request]) -> None:
        with self._router.lock:
            for request in requests:
                if request.flight:
                    request.flight[0].drop(request.flight[1])
                if not request.done.is_set:
                    request.answer(None, refusal("deadline", f"{request.route.address} does not answer"))

    def _call(self, request: _Request, link: Link) -> None:
        connection, result, failure = self._router.connection, None, None
        message = pb.ReadRequest.FromString(request.encoded)
        try:
            with using_grpc():
                attempt = connection.attempt(ATTEMPT_SECONDS + self._wait_ms / 1000, link)
                try:
                    result = request.follow(attempt.begin("State/Read", message, pb.ReadResult))
                except grpc.RpcError as e:
                    failure = connection.explain(e, attempt)
                    result = pb.ReadResult()  # the failure is this request's own
        except (Error, grpc.FutureCancelledError) as e:
            failure = refusal("closed", str(e))
        with self._router.lock:
            if not request.done.is_set:
                request.answer(result, failure)

    def _take_in(self, request: _Request) -> list[int]:
        """Return the queries to ask again."""
        if (why := request.failure) is not None:
            again = read_again(self._router, request.route, why, self._refusers)
            again |= why.reason == "rolled_back"  # only the client's topology is old
            if not again and request.result is None:  # another request may have broken the stream
                self._broken_streams += 1
                again = self._broken_streams <= _MAX_BROKEN_STREAMS
            if not again:
                return self._fail(request.positions, why)
            self._router.failed(request.route, why, self._pace)
            return request.positions
        answers = list(request.result.answers) if request.result else []
        if len(answers) != len(request.positions):
            return self._fail(request.positions, refusal("internal", "a node left out answers"))
        self._router.answered(request.route)
        crowded_out, all_answers = [], self.answers
        for position, answer in zip(request.positions, answers):
            all_answers[position] = answer
            if not answer.HasField("error"):
                continue
            self._failed = True
            if answer.error.reason == "too_large":
                crowded_out.append(position)
        return crowded_out if len(crowded_out) < len(answers) else []

    def _fail(self, positions: list[int], why: common_pb2.ErrorDetail) -> list[int]:
        failed, self._failed = pb.Answer(error=why), True
        for position in positions:
            self.answers[position] = failed
        return []
