"""A throw-away node for tests. keelstate.pytest_plugin makes fixtures of it."""

import os
import shutil
import subprocess
import tempfile
import threading
from typing import Self

__all__ = ["Node", "NodeError"]

_BINARY = "keelstate-node"
_VARIABLE = "KEELSTATE_NODE_BINARY"
_READY = "KEELSTATE_ENDPOINTS="
_START_SECONDS = 60.0


class NodeError(RuntimeError):
    """The node cannot be started."""


class Node:
    """Runs `keelstate-node dev`: an empty cluster of one node in memory, on a free loopback port.

    The program is `binary`, or else what KEELSTATE_NODE_BINARY names, or else keelstate-node on the PATH.
    `endpoint` is the address for a Client.
    """

    def __init__(self, binary: str | os.PathLike[str] | None = None, *, shards: int = 2) -> None:
        wanted = os.fspath(binary or os.environ.get(_VARIABLE) or _BINARY)
        if (program := shutil.which(wanted)) is None:
            raise NodeError(f"the program {wanted!r} was not found or is not executable; install Keelstate "
                            f"and put {_BINARY} on the PATH, or set {_VARIABLE} to its path")
        command = [program, "dev", "--grpc-addr", "127.0.0.1:0", "--http-addr", "", "--shards", str(shards)]
        self._directory = tempfile.TemporaryDirectory(prefix="keelstate-test-")
        with tempfile.TemporaryFile() as log:
            try:
                self._process = subprocess.Popen(
                    command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                    env={**os.environ, "TMPDIR": self._directory.name})
            except OSError as e:
                self._directory.cleanup()
                raise NodeError(f"{program} cannot be run ({e}); use a build for this machine") from e
            try:
                line = self._first_line()
                if not line.startswith(_READY):
                    log.seek(0)
                    raise NodeError(f"`{' '.join(command)}` did not become ready; check that it is {_BINARY}."
                                    f" It wrote: {line}{log.read()[-2000:].decode(errors='replace')}")
            except BaseException:
                self.close()
                raise
        self.endpoint = line.removeprefix(_READY).strip()

    def _first_line(self) -> str:
        assert self._process.stdout is not None
        timer = threading.Timer(_START_SECONDS, self._process.kill)
        timer.start()
        try:
            return self._process.stdout.readline().decode(errors="replace")
        finally:
            timer.cancel()

    def close(self) -> None:
        """Kill the node and remove its data. An orderly stop would wait for clients that are still open."""
        with self._process:
            self._process.kill()
        self._directory.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
