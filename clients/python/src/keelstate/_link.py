"""One gRPC channel, and the calls on it."""

import threading
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import grpc
from google.protobuf.message import Message

from ._errors import never_connected, node_detail, refusal, tls_hint, transport_detail
from ._interrupts import uninterrupted
from ._relay import relay_target
from ._tls import Certificates
from ._trust import Untrusted
from ._tunnel import TUNNELS_WORK, Tunnel
from .v1 import cluster_pb2
from .v1.common_pb2 import OUTCOME_NOT_APPLIED, ErrorDetail


MAX_MESSAGE_BYTES = 16 << 20
_OPTIONS: dict[str, int | str] = {
    "grpc.max_receive_message_length": MAX_MESSAGE_BYTES,
    "grpc.initial_reconnect_backoff_ms": 100,
    "grpc.max_reconnect_backoff_ms": 1000,
    "grpc.keepalive_time_ms": 10_000,
    "grpc.enable_http_proxy": 0,
    "grpc.use_local_subchannel_pool": 1,  # so a new channel has a new connection, and no backoff
}


class Path(NamedTuple):
    """An endpoint, or with `node` the advertised address of a member. `via` is the endpoint of a detour."""

    address: str
    node: str = ""
    via: str = ""

    def __str__(self) -> str:
        return f"{self.node} via {self.via}" if self.via else self.address


class Unsent(grpc.RpcError):
    """A call could not be started on its link."""


class Link:
    """The channel of a path, which the first call opens. A retired one is closed after its last call."""

    def __init__(self, path: Path, certs: Certificates | None) -> None:
        self.path = path
        self.retired = self.closed = False
        self.calls: set[object] = set()  # its methods are thread-safe
        self._certs = certs
        self._lock = threading.RLock()
        self._channel: grpc.Channel | None = None
        self._tunnel: Tunnel | None = None

    @property
    def dialled(self) -> bool:
        return self._channel is not None

    def channel(self) -> grpc.Channel:
        with self._lock:
            if self.closed:
                raise ValueError("closed")  # as gRPC does
            if self._channel is None:
                self._channel = self._dial()
            return self._channel

    def _dial(self) -> grpc.Channel:
        path, options = self.path, dict(_OPTIONS)
        trust = self._certs.trust if self._certs else None
        if trust and not trust.grpc_can_verify() and (TUNNELS_WORK or trust.revoked):
            try:
                self._tunnel = self._tunnel or Tunnel(trust, *path)
            except OSError as e:
                raise Unsent(f"the client cannot set up TLS: {e}") from e
            options["grpc.default_authority"] = path.address
            return grpc.insecure_channel(self._tunnel.target, list(options.items()))
        if path.via:
            # This is what gRPC makes of grpc.http_proxy, an option that the variable no_proxy can cancel.
            options["grpc.http_connect_server"] = relay_target(path.node)
            options["grpc.default_authority"] = options["grpc.ssl_target_name_override"] = path.address
        if trust is None:
            return grpc.insecure_channel(path.via or path.address, list(options.items()))
        credentials = grpc.ssl_channel_credentials(*trust.files)
        return grpc.secure_channel(path.via or path.address, credentials, list(options.items()))

    def explain(self, error: grpc.RpcError, on_trial: bool = False) -> ErrorDetail:
        """Describe a failed call. A path that is on trial may lead to some other service."""
        if isinstance(error, Unsent):
            return refusal("unavailable", f"{self.path}: {error}", retryable=True)
        if (why := node_detail(error)) is not None:
            return why
        why = transport_detail(error, str(self.path))
        if self.path.via and why.reason == "unavailable":
            why.hint = "check that both nodes run, and whether the endpoint's log asks for --max-connections"
        if self._tunnel and (cause := self._tunnel.failure) and why.reason == "unavailable":
            why.message, hint = f"{self.path}: {cause}", tls_hint(str(cause))
            # A call that had a connection may have left before the handshake that has failed.
            if (hint or isinstance(cause, Untrusted)) and never_connected(error):
                why.reason, why.hint, why.outcome = "unauthenticated", hint, OUTCOME_NOT_APPLIED
        if on_trial and why.reason in ("unsupported", "permission_denied"):
            why.reason, why.retryable = "unavailable", True
        return why

    def close(self) -> None:
        """Fail the calls that are open."""
        with self._lock:
            self.retired = self.closed = True
            channel, self._channel = self._channel, None
        if channel is not None:
            channel.close()
            if self._tunnel is not None:
                self._tunnel.close()


@dataclass(frozen=True)
class Attempt:
    """One try at one node. It is on trial if it began before the node's first search had ended."""

    link: Link
    seconds: float | None
    cluster: str
    on_trial: bool = False

    @property
    def address(self) -> str:
        return self.link.path.address

    def call[M: Message](self, method: str, request: Message, reply: type[M]) -> M:
        result: M = self._invoke("unary_unary", method, request.SerializeToString(), reply)
        return result

    def begin(self, method: str, request: Message, reply: type[Message]) -> Any:
        """Return the future of a call, which can be cancelled."""
        return self._start("unary_unary", method, request.SerializeToString(), reply)

    def probe(self) -> Any:
        """Return the future of the node's topology."""
        return self._start("unary_unary", "Cluster/GetTopology", b"", cluster_pb2.Topology)

    def stream(self, method: str, request: Message, reply: type[Message]) -> Any:
        return self._start("unary_stream", method, request.SerializeToString(), reply)

    def exchange(self, method: str, requests: Iterator[bytes], reply: type[Message]) -> Any:
        """Open a stream in both directions. It has no deadline."""
        return self._start("stream_stream", method, requests, reply)

    def _start(self, kind: str, method: str, request: bytes | Iterator[bytes], reply: type[Message]) -> Any:
        """One thread of gRPC serves all such calls of a channel. A half-started one makes it miscount."""
        return uninterrupted(partial(self._invoke, kind, method, request, reply, kind == "unary_unary"))

    def _invoke(self, kind: str, method: str, request: bytes | Iterator[bytes], reply: type[Message],
                future: bool = False) -> Any:
        calls, token, running = self.link.calls, object(), False
        try:
            calls.add(token)
            bind = getattr(self.link.channel(), kind)
            stub = bind("/keelstate.v1." + method, response_deserializer=reply.FromString)
            result = (stub.future if future else stub)(
                request, timeout=None if kind == "stream_stream" else self.seconds,
                metadata=(("keelstate-cluster", self.cluster),) if self.cluster else ())
            running = not isinstance(result, reply) and result.add_callback(lambda: calls.discard(token))
            return result
        except ValueError:
            if not self.link.closed:
                raise
            raise Unsent("the client has closed this connection") from None
        finally:
            if not running:
                calls.discard(token)
