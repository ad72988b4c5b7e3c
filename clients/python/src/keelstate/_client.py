"""The entry point."""

import os
import re
from collections.abc import Iterable
from typing import Self

from ._broadcast import Broadcast
from ._codecs import Codec, check_codecs
from ._connection import Connection
from ._errors import invalid
from ._keyspace import Keyspace
from ._routed import Routed
from ._sessions import Sessions
from ._states import K, V
from ._tls import Certificates
from .v1 import state_pb2


class Client:
    """A client of one cluster. Threads may share it. It connects at the first call.

    `endpoints` are gRPC addresses, as a list or separated by commas; one is enough.
    `certs_dir` turns on TLS; it is a directory from `keelctl certs client`.
    `timeout` bounds each call with its retries, in seconds.
    """

    def __init__(self, endpoints: str | Iterable[str], *, certs_dir: str | os.PathLike[str] | None = None,
                 timeout: float = 30.0) -> None:
        addresses = [a.strip() for a in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
        if not addresses or not all(re.fullmatch(r"[^/\s]+:\d+", a) for a in addresses):
            raise invalid(f"expected HOST:PORT of at least one node, got {addresses}", "endpoints")
        if not 0 < timeout <= 3600:
            raise invalid("use more than 0 and at most 3600 seconds", "timeout")
        certs = None if certs_dir is None else Certificates(certs_dir)
        self._connection = Connection(addresses, certs, timeout)
        self._sessions = Sessions(self._connection)
        self._routed = Routed(self._connection, self._sessions)

    def keyspace(self, name: str, keys: Codec[K]) -> Keyspace[K]:
        check_codecs(keys=keys)
        return Keyspace(self._routed, name, keys)

    def broadcast(self, name: str, keys: Codec[K], values: Codec[V]) -> Broadcast[K, V]:
        """Return a broadcast map. Its first write declares it."""
        check_codecs(keys=keys, values=values)
        return Broadcast(self._connection, self._sessions, name, keys, values)

    def commit(self, *mutations: state_pb2.Mutation,
               conditions: Iterable[state_pb2.Precondition] = ()) -> None:
        """Apply mutations of one key atomically, or raise PreconditionFailed."""
        self._routed.write(*mutations, conditions=conditions)

    def close(self) -> None:
        self._sessions.close()
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
