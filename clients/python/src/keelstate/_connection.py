"""Channels to the nodes, and the retry loop."""

import os
import random
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

import grpc
from google.protobuf.message import Message

from ._era import Eras
from ._errors import Error, detail_of, from_detail
from ._fork import using_grpc
from ._tls import Certificates
from .v1 import cluster_pb2, common_pb2

T = TypeVar("T")
M = TypeVar("M", bound=Message)

_MAX_MESSAGE_BYTES = 16 << 20
ATTEMPT_SECONDS = 5.0
_TOPOLOGY_SECONDS = 30.0
_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", _MAX_MESSAGE_BYTES),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.enable_http_proxy", 0),
]
# These are not marked retryable, but every request of this client is safe to repeat.
_TRY_ANOTHER_NODE = ("outcome_unknown", "deadline", "closed", "disk_failed", "identity_mismatch")


@dataclass(frozen=True)
class Attempt:
    """One try at one node."""

    address: str
    channel: grpc.Channel
    seconds: float | None
    cluster: str

    def call(self, method: str, request: Message, reply: type[M]) -> M:
        result: M = self._invoke(self.channel.unary_unary, method, request, reply)
        return result

    def begin(self, method: str, request: Message, reply: type[Message]) -> Any:
        """Return the future of a call, which can be cancelled."""
        return self._invoke(lambda *a, **k: self.channel.unary_unary(*a, **k).future, method, request, reply)

    def stream(self, method: str, request: Message, reply: type[Message]) -> Any:
        return self._invoke(self.channel.unary_stream, method, request, reply)

    def exchange(self, method: str, requests: Iterator[bytes], reply: type[Message]) -> Any:
        """Open a stream in both directions. It has no deadline."""
        stub: grpc.StreamStreamMultiCallable[bytes, Message] = self.channel.stream_stream(
            "/keelstate.v1." + method, response_deserializer=reply.FromString)
        return stub(requests, metadata=self._metadata())

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        return (("keelstate-cluster", self.cluster),) if self.cluster else ()

    def _invoke(self, bind: Any, method: str, request: Message, reply: type[Message]) -> Any:
        stub = bind("/keelstate.v1." + method, response_deserializer=reply.FromString)
        return stub(request.SerializeToString(), timeout=self.seconds, metadata=self._metadata())


class Connection:
    """Uses one node until it fails, and then the next."""

    def __init__(self, endpoints: Iterable[str], certs: Certificates | None, timeout: float) -> None:
        self.timeout = timeout
        # The highest numbers in any answer so far.
        self.revision = self.barrier = 0
        self.eras = Eras()
        self._certs = certs
        self._endpoints = list(endpoints)
        self._addresses = list(dict.fromkeys(self._endpoints))  # the first is in use
        self._channels: dict[str, grpc.Channel] = {}
        self._cluster = ""
        self._topology_due = time.monotonic()
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._pid = os.getpid()

    def check_process(self) -> None:
        if os.getpid() != self._pid:  # both processes would use the same sequence numbers
            raise Error("closed", "a Client cannot be used after a fork; create one in each process")

    def deadline(self) -> float:
        """Start a call and return its deadline."""
        self.check_process()
        return time.monotonic() + self.timeout

    def saw(self, revision: int = 0, barrier: int = 0) -> None:
        with self._lock:
            self.revision, self.barrier = max(self.revision, revision), max(self.barrier, barrier)

    def call(self, method: str, request: Message, reply: type[M],
             deadline: float | None = None, writes: bool = False, also: tuple[str, ...] = ()) -> M:
        if request.ByteSize() > _MAX_MESSAGE_BYTES:
            raise Error("too_large", "the request has more than 16 MiB; split it")
        return self.run(lambda attempt: attempt.call(method, request, reply), deadline, writes, also)

    def run(self, send: Callable[[Attempt], T], deadline: float | None = None, writes: bool = False,
            also: tuple[str, ...] = ()) -> T:
        """Repeat send until a node decides it or the deadline passes. `also` has more reasons to retry."""
        deadline = deadline or self.deadline()
        if time.monotonic() >= self._topology_due:
            self._learn_topology(deadline)
        return self._retry(send, deadline, writes, also)

    def _retry(self, send: Callable[[Attempt], T], deadline: float, writes: bool,
               also: tuple[str, ...] = ()) -> T:
        maybe_applied, pause, seconds = False, 0.01, ATTEMPT_SECONDS
        untrusted: set[str] = set()
        while True:
            try:
                with using_grpc():
                    attempt = self.attempt(min(seconds, deadline - time.monotonic()))
                    return send(attempt)
            except grpc.RpcError as e:
                detail = detail_of(e, attempt.address)
            except ValueError:  # gRPC's error for a closed channel
                if not self._closed.is_set():
                    raise
                closed = common_pb2.ErrorDetail(reason="closed", message="the client is closed")
                raise from_detail(closed, maybe_applied) from None
            if detail.reason == "precondition_failed":
                raise from_detail(detail)  # the session records it, so it holds for all attempts
            maybe_applied |= writes and detail.outcome != common_pb2.OUTCOME_NOT_APPLIED
            if detail.reason in ("unavailable", "unauthenticated") and self._reload_certs(attempt):
                continue
            if not (detail.retryable or detail.reason in _TRY_ANOTHER_NODE or detail.reason in also):
                raise from_detail(detail, maybe_applied)
            if detail.reason == "unauthenticated":
                untrusted.add(attempt.address)
                with self._lock:
                    if untrusted.issuperset(self._addresses):
                        raise from_detail(detail, maybe_applied)
            self.leave(attempt.address)
            if detail.reason == "deadline":
                seconds *= 2  # a large message may need longer
            wait = max(random.uniform(pause / 2, pause), detail.retry_after_ms / 1000)
            if time.monotonic() + wait >= deadline:
                raise from_detail(detail, maybe_applied)
            self._closed.wait(wait)
            pause = min(2 * pause, 0.25)

    def addresses(self) -> list[str]:
        """Return the known nodes. Those that have failed come last."""
        with self._lock:
            return list(self._addresses)

    def explain(self, error: grpc.RpcError, attempt: Attempt) -> common_pb2.ErrorDetail:
        """Describe the failure of an attempt at a chosen node, and load certificates that may mend it."""
        detail = detail_of(error, attempt.address)
        if detail.reason in ("unavailable", "unauthenticated") and self._reload_certs(attempt):
            detail.reason, detail.retryable = "unavailable", True
        return detail

    def attempt(self, seconds: float, address: str = "") -> Attempt:
        with self._lock:
            if self._closed.is_set():
                raise ValueError("closed")
            address = address or self._addresses[0]
            if address not in self._channels:
                self._channels[address] = self._dial(address)
            return Attempt(address, self._channels[address], seconds, self._cluster)

    def _dial(self, address: str) -> grpc.Channel:
        if self._certs is None:
            return grpc.insecure_channel(address, _CHANNEL_OPTIONS)
        return grpc.secure_channel(address, self._certs.credentials(), _CHANNEL_OPTIONS)

    def _reload_certs(self, attempt: Attempt) -> bool:
        """Say whether there are newer certificates than the attempt had."""
        with self._lock:
            if self._certs is not None and self._certs.reload():
                self._channels.clear()  # each closes when its last call is done
            return self._channels.get(attempt.address) is not attempt.channel

    def pause(self, seconds: float) -> None:
        """Wait, but no longer than until the client is closed."""
        self._closed.wait(seconds)

    def leave(self, address: str) -> None:
        """Try the other nodes before this one."""
        with self._lock:
            self._addresses.sort(key=lambda a: a == address)

    def _learn_topology(self, deadline: float) -> None:
        request = cluster_pb2.GetTopologyRequest()
        topology = self._retry(
            lambda a: a.call("Cluster/GetTopology", request, cluster_pb2.Topology), deadline, False)
        members = [n.grpc_address for n in topology.nodes if n.grpc_address and n.state != "removed"]
        with self._lock:
            if topology.shards:  # an initialization that has none yet may never finish
                self._cluster = self._cluster or topology.cluster_id
                self._topology_due = time.monotonic() + _TOPOLOGY_SECONDS
            self._addresses = list(dict.fromkeys(self._addresses[:1] + self._endpoints + members))

    def close(self) -> None:
        with self._lock:
            self._closed.set()
            while self._channels:
                self._channels.popitem()[1].close()
