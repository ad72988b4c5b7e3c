"""The request that makes an endpoint relay a connection to a node; see docs/formats/relay.md."""

import re
import socket

from ._log import printable

_MAX_ANSWER_BYTES = 4096


def split_address(address: str) -> tuple[str, str]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), port


def open_socket(address: str, seconds: float | None) -> socket.socket:
    host, port = split_address(address)
    try:
        return socket.create_connection((host, int(port)), seconds)
    except ValueError as e:
        raise OSError(f"it is no valid address: {e}") from e


def relay_target(node: str) -> str:
    if re.fullmatch("[a-z0-9-]+", node):
        return f"{node}.keelstate.invalid:443"
    return f"{node.encode().hex()}.keelstate-hex.invalid:443"


def request_relay(endpoint: socket.socket, node: str) -> None:
    """Return once the connection is one to the node. Raise an OSError with the endpoint's reason if not."""
    endpoint.sendall(f"CONNECT {relay_target(node)} HTTP/1.1\r\nHost: {relay_target(node)}\r\n\r\n".encode())
    answer = b""
    while not answer.endswith(b"\r\n\r\n"):
        answer += (byte := endpoint.recv(1))  # what follows the answer is the node's
        if not byte:
            raise OSError("the endpoint closed the connection; check that it is a running node of "
                          "Keelstate 1.0.0 or later, below its --max-connections")
        if len(answer) > _MAX_ANSWER_BYTES or not b"HTTP/1.".startswith(answer[:7]):
            raise OSError("the endpoint does not relay connections; upgrade it, and use no HTTP proxy")
    status = answer.splitlines()[0].decode(errors="replace").partition(" ")[2]
    if not status.startswith("200"):
        raise OSError(printable(status))
