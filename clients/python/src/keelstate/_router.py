"""Finds the leader of each shard, and keeps the streams to the nodes."""

import random
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import grpc

from ._connection import ATTEMPT_SECONDS, Connection
from ._errors import Error, closed, refusal
from ._fork import using_grpc
from ._interrupts import uninterrupted
from ._link import Link
from ._metrics import Operation
from ._paths import PATH_FAILURES
from ._pipe import Pipe
from ._topology import Route, Topology
from ._waiting import Waiter
from .v1 import cluster_pb2, common_pb2

# A change of the shard map causes these, and takes milliseconds.
_UNSETTLED = ("stale_epoch", "wrong_range", "no_such_shard", "not_ready")
_SETTLE_RETRIES = 24
_SETTLE_SECONDS = 0.01
# The leader refuses for these, and would again at another node.
_BUSY = ("overloaded", "session_window", "session_stale", "session_order")
# These say that the node cannot serve the shard, whether or not they name a delay.
_ELSEWHERE = (*_UNSETTLED, "not_leader", "no_quorum", "damaged", "shutting_down", "not_founded", "reopen")
_TURNED_AWAY = ("identity_mismatch", "unauthenticated")
_REFRESH_SECONDS = 1.0

NO_REPLICA = refusal("unavailable", "no replica of the shard has an address", retryable=True)


def _weight(why: common_pb2.ErrorDetail) -> int:
    return {"not_leader": 0, "session_order": 0, "deadline": 1}.get(why.reason, 2)


class Pace:
    """Times the retries of one call or lane, and remembers what has held it up."""

    def __init__(self, operation: Operation = "read") -> None:
        self.operation = operation
        self.on_pause: Callable[[float], None] | None = None  # hears how long the next one is
        self.why: common_pb2.ErrorDetail | None = None
        self.trouble = ""  # why no path to the node was found
        self._rounds = 0
        self._settling = False
        self._at_once = True
        self._asked = 0.0

    def note(self, why: common_pb2.ErrorDetail, redirected: bool = False) -> None:
        if self.why is None or _weight(why) >= _weight(self.why):
            self.why = why
        self._settling |= why.reason in _UNSETTLED
        self._at_once &= redirected or why.reason == "session_order"
        self._asked = max(self._asked, why.retry_after_ms / 1000)

    def next(self) -> float:
        """Return the pause after the failures that were noted since the last one."""
        doublings = self._rounds - _SETTLE_RETRIES if self._settling else self._rounds
        pause = _SETTLE_SECONDS if doublings < 0 else min(0.02 * (1 << min(doublings, 4)), 0.2)
        pause = 0 if self._at_once and not self._rounds else random.uniform(pause / 2, pause)
        pause = max(pause, self._asked)
        self._rounds, self._at_once, self._asked = self._rounds + 1, True, 0.0
        if self.on_pause:
            self.on_pause(pause)
        self.on_pause = None
        return pause

    def expired(self) -> common_pb2.ErrorDetail:
        """Describe a timeout by its cause."""
        cause = f" ({self.why.reason}: {self.why.message or self.why.hint})" if self.why else ""
        if self.trouble:
            cause += f"; tried {self.trouble}"
        return refusal("deadline", f"no answer in time{cause}; check the endpoints and the cluster's status, "
                       "or use a longer timeout")


class Router:
    """`lock` guards the router, its pipes and the writer. It is never held during I/O.

    The topology is fetched at the first call, and again whenever a failure suggests that it is old.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.lock = connection.routing_lock
        self.closed = False
        self.on_layout: Callable[[], None] = lambda: None  # called with the lock
        self._topology: Topology | None = None
        self._leaders: dict[int, str] = {}
        self._hints: dict[int, str] = {}
        self._turns: dict[int, int] = {}
        self._pipes: dict[tuple[Link, str], Pipe] = {}
        self._refreshing = False
        self.spawn = connection.threads.spawn

    @property
    def topology(self) -> Topology:
        assert self._topology is not None, "call ready first"
        return self._topology

    async def ready(self, waiter: Waiter, deadline: float) -> Topology:
        while self._topology is None:
            self.learn(await waiter.call(lambda: self._fetch(deadline)))
        return self._topology

    def _fetch(self, deadline: float) -> cluster_pb2.Topology:
        request = cluster_pb2.GetTopologyRequest()
        while True:
            answer = self.connection.call("Cluster/GetTopology", request, cluster_pb2.Topology, deadline)
            if answer.shards:
                return answer
            if time.monotonic() + 0.1 >= deadline:
                raise Error("not_ready", "the cluster is being initialized; see keelctl cluster status")
            self.connection.pause(0.1)

    def learn(self, answer: cluster_pb2.Topology) -> bool:
        """Take in a topology, and say whether it had news. The caller does not hold the lock."""
        return uninterrupted(lambda: self._learn(answer))

    def _learn(self, answer: cluster_pb2.Topology) -> bool:
        if not answer.shards:
            return False
        with self.lock:
            old, news = self._topology, False
            if old and (answer.incarnation, answer.revision) < (old.incarnation, old.revision):
                return False
            for shard in answer.shards:
                # A node may repeat an old hint long after a refusal has named the leader.
                if shard.leader_hint and self._hints.get(shard.id) != shard.leader_hint:
                    self._hints[shard.id] = self._leaders[shard.id] = shard.leader_hint
                    news = True
            self.connection.paths.learn(answer)
            self._topology = Topology(answer, old)
            self.connection.saw(revision=answer.revision)
            if old and old.layout is not self._topology.layout:
                self.on_layout()
            return news or old is None or answer.revision > old.revision

    def _refresh(self) -> None:
        """Ask one node after the other until one has news."""
        try:
            request = cluster_pb2.GetTopologyRequest()
            for link in self.connection.paths.candidates():
                with suppress(Error), using_grpc():  # the client may be closed meanwhile
                    attempt = self.connection.attempt(_REFRESH_SECONDS, link)
                    try:
                        if self.learn(attempt.call("Cluster/GetTopology", request, cluster_pb2.Topology)):
                            return
                    except grpc.RpcError:
                        self.connection.paths.doubt(link)
                        self.connection.paths.leave(link)
        finally:
            with self.lock:
                self._refreshing = False

    def close(self) -> None:
        with self.lock:
            self.closed = True
            while self._pipes:
                self._pipes.popitem()[1].fail(refusal("closed", "the client is closed"))

    # The caller of the remaining methods holds the lock.

    def refresh(self) -> None:
        if not self._refreshing and not self.closed:
            self.spawn(self._refresh, "topology")
            self._refreshing = True

    def route(self, group: int) -> Route:
        """Choose the believed leader of a key group's shard, or else its replicas in turn."""
        if self.closed:
            raise closed()
        topology = self.topology
        span = topology.layout.find(group)
        node = self.leader(span.shard)
        if node not in topology.addresses and (replicas := topology.replicas[span.shard]):
            turn = self._turns[span.shard] = self._turns.get(span.shard, 0) + 1
            node = replicas[turn % len(replicas)]
        self.connection.outage.waiting(min(self.connection.timeout, ATTEMPT_SECONDS))
        return Route(span, topology.epochs[span.shard], topology.incarnation, node,
                     *self.connection.paths.member(node))

    def leader(self, shard: int) -> str:
        return self._leaders.get(shard, "")

    def pipe(self, link: Link, method: str) -> Pipe:
        pipe = self._pipes.get((link, method))
        if pipe is None or not pipe.open:
            self._pipes = {key: old for key, old in self._pipes.items() if old.still_needed()}
            pipe = Pipe(self.connection, self.lock, link, method)
            self.spawn(pipe.run, "stream")
            self._pipes[link, method] = pipe
        return pipe

    def answered(self, route: Route) -> None:
        self._leaders[route.span.shard] = route.node
        self.connection.outage.answered()

    def failed(self, route: Route, why: common_pb2.ErrorDetail, pace: Pace) -> None:
        """Take in a failure that calls for another attempt."""
        busy = why.reason in _BUSY or why.retryable and why.retry_after_ms and why.reason not in _ELSEWHERE
        redirected = not busy and why.leader_hint not in ("", route.node)
        pace.note(why, redirected and why.reason == "not_leader")
        self.connection.metrics.retried(pace.operation, why.reason)
        if why.reason == "overloaded":
            pace.on_pause = partial(self.connection.metrics.throttled, why.field)
        if route.link and why.reason in PATH_FAILURES:
            pace.trouble = str(self.connection.paths.doubt(route.link)) or pace.trouble
        if busy:
            return
        if redirected:
            self._leaders[route.span.shard] = why.leader_hint
        elif self.leader(route.span.shard) == route.node:
            self._leaders.pop(route.span.shard, None)
        if why.reason != "not_leader" or why.leader_hint not in self.topology.addresses:
            self.refresh()

    def turned_away(self, route: Route, why: common_pb2.ErrorDetail, nodes: set[str]) -> bool | None:
        """Say whether all replicas have now refused to talk to the client; None for any other failure.

        Such a node is of another cluster, or one side distrusts the other. `nodes` collects them.
        """
        if why.reason not in _TURNED_AWAY:
            return None
        if route.on_trial:
            return False
        nodes.add(route.node)
        return nodes.issuperset(self.topology.replicas.get(route.span.shard, ()))
