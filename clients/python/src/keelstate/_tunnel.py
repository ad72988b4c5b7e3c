"""TLS by Python's ssl module, for the checks that gRPC cannot make.

gRPC speaks plain text to a private Unix socket. Each connection that it makes there gets a TLS connection of
its own, so the certificate that was checked is always that of the peer that gets the data.
"""

import os
import secrets
import select
import socket
import ssl
import struct
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, suppress

from ._relay import open_socket, request_relay, split_address
from ._trust import Trust

TUNNELS_WORK = hasattr(socket, "AF_UNIX")
_CONNECT_SECONDS = 10.0
_BUFFER_BYTES = 1 << 18
_ABSTRACT = sys.platform == "linux"  # such a socket needs no writable directory, and leaves no file
_NOT_NOW = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Tunnel:
    """Leads from the gRPC target `target` to an address, or to a node by way of the endpoint `via`."""

    def __init__(self, trust: Trust, address: str, node: str, via: str) -> None:
        if not TUNNELS_WORK:
            raise OSError("revoked.txt needs Unix sockets, which this system lacks")
        self.failure: OSError | None = None  # of the last attempt to connect
        self._trust, self._address, self._node, self._via = trust, address, node, via
        with ExitStack() as held:
            self._listener = held.enter_context(socket.socket(socket.AF_UNIX))
            if _ABSTRACT:
                self._listener.bind("\0" + (name := "keelstate-" + secrets.token_hex(16)))
            else:
                directory = held.enter_context(tempfile.TemporaryDirectory(prefix="keelstate-"))
                self._listener.bind(name := directory + "/tls")
            self.target = ("unix-abstract:" if _ABSTRACT else "unix:") + name
            self._listener.listen()
            self._listener.setblocking(False)
            self._stop, self._stopped = [held.enter_context(end) for end in socket.socketpair()]
            self._held = held.pop_all()
        self._accepting = threading.Thread(target=self._accept, name="keelstate-tunnel", daemon=True)
        self._accepting.start()

    def close(self) -> None:
        """Call it after closing the channel, which ends the connections."""
        self._stop.send(b"\0")
        self._accepting.join()
        self._held.close()

    def _accept(self) -> None:
        poll = select.poll()
        for end in (self._listener, self._stopped):
            poll.register(end, select.POLLIN)
        while self._stopped.fileno() not in dict(poll.poll()):
            try:
                near = self._listener.accept()[0]
                threading.Thread(None, self._serve, "keelstate-tls", [near], daemon=True).start()
            except (OSError, RuntimeError):  # no descriptor or thread is free
                time.sleep(0.1)

    def _serve(self, near: socket.socket) -> None:
        with near, ExitStack() as held:
            if _ABSTRACT and _process_of(near) != os.getpid():
                return  # any process can connect, and would act with this client's certificate
            try:
                far, self.failure = self._connect(held), None
            except OSError as e:
                self.failure = e
                return
            with suppress(OSError):
                _carry(near, far)

    def _connect(self, held: ExitStack) -> ssl.SSLSocket:
        plain = held.enter_context(open_socket(self._via or self._address, _CONNECT_SECONDS))
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._via:
            request_relay(plain, self._node)
        host = split_address(self._address)[0]
        far = held.enter_context(self._trust.context.wrap_socket(plain, server_hostname=host))
        self._trust.check_node(far.getpeercert() or {})
        return far


def _process_of(peer: socket.socket) -> int:
    credentials = peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return int(struct.unpack("3i", credentials)[0])


def _carry(near: socket.socket, far: ssl.SSLSocket) -> None:
    """Copy both ways until one side closes. It is one thread, because two may not share a TLS connection."""
    other: dict[socket.socket, socket.socket] = {near: far, far: near}
    unsent = dict.fromkeys(other, b"")  # by where it goes
    for end in other:
        end.setblocking(False)
    poll = select.poll()
    while True:
        for end in other:
            poll.register(end, select.POLLOUT * bool(unsent[end]) | select.POLLIN * (not unsent[other[end]]))
        ready = dict(poll.poll())
        for source, sink in other.items():
            events = ready.get(source.fileno(), 0)
            if events & (select.POLLHUP | select.POLLERR):
                return
            with suppress(*_NOT_NOW):
                if events & select.POLLIN:
                    # The buffer is larger than a TLS record, so nothing stays where poll cannot see it.
                    unsent[sink] = source.recv(_BUFFER_BYTES)
                    if not unsent[sink]:
                        return
                while unsent[sink]:
                    unsent[sink] = unsent[sink][sink.send(unsent[sink]):]
