"""Loopback ports that a test holds, and that refuse, hang or lead to nodes."""

import itertools
import select
import socket
import threading
from contextlib import suppress
from typing import Self


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)


class Port:
    """It refuses connections until `lead_to` is called."""

    def __init__(self, address: str = "127.0.0.1:0") -> None:
        self.detours: set[socket.socket] = set()  # the open connections that began with CONNECT
        self._targets: tuple[str, ...] = ()
        self._clients: list[socket.socket] = []
        self._listener = socket.socket()
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._listener.bind(_split(address))
        self._accepting = threading.Thread(target=self._accept, daemon=True)
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def lead_to(self, *targets: str) -> Self:
        """Break the open connections. New ones go to the targets in turn, or hang if there are none."""
        self._targets = targets
        self._break()
        if not self._accepting.is_alive():
            self._listener.listen()
            self._accepting.start()
        return self

    def _accept(self) -> None:
        with suppress(OSError):
            for turn in itertools.count():
                self._clients.append(client := self._listener.accept()[0])
                threading.Thread(target=self._serve, args=(client, turn), daemon=True).start()

    def _serve(self, client: socket.socket, turn: int) -> None:
        with client, socket.socket() as server, suppress(OSError):
            if targets := self._targets:
                server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                server.connect(_split(targets[turn % len(targets)]))
            ends = [client, server] if targets else [client]
            while data := (source := select.select(ends, [], [])[0][-1]).recv(1 << 16):
                if data.startswith(b"CONNECT "):
                    self.detours.add(client)
                if targets:
                    (server if source is client else client).sendall(data)
        self.detours.discard(client)

    def _break(self) -> None:
        for client in list(self._clients):
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        if self._accepting.is_alive():
            self._listener.shutdown(socket.SHUT_RDWR)
            self._accepting.join()
        self._listener.close()
        self._break()
