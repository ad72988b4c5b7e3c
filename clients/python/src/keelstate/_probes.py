"""Asks several addresses at once who they are, and lists why they have failed."""

import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any

import grpc

from ._errors import refusal
from ._link import Attempt, Path
from ._log import printable
from ._relay import open_socket, request_relay
from .v1 import cluster_pb2
from .v1.common_pb2 import ErrorDetail


class Failures(dict[Path, ErrorDetail]):
    """Why each address has failed. Its text is "ADDRESS: why; ADDRESS: why"."""

    def __str__(self) -> str:
        causes = {str(path): why.message or why.reason for path, why in self.items()}
        named = [f"{name}: {text.removeprefix(name + ': ')}" for name, text in causes.items()]
        return printable("; ".join(named))


class Probe:
    """One GetTopology. Once it is done it has a `topology`, or else `why` says what was wrong."""

    def __init__(self, attempt: Attempt) -> None:
        self.attempt, self.link = attempt, attempt.link
        self.done = False
        self.topology: cluster_pb2.Topology | None = None
        self.why = refusal("deadline", "no answer in time", retryable=True)
        self.call: Any = None
        self.relayed = False

    def knock(self, ended: SimpleQueue[Probe]) -> None:
        """Find out whether the endpoint relays. gRPC would print each refusal, and drop its reason."""
        try:
            with open_socket(self.link.path.via, self.attempt.seconds) as endpoint:
                request_relay(endpoint, self.link.path.node)
            self.relayed = True
        except OSError as e:
            self.why = refusal("unavailable", str(e), retryable=True)
        finally:
            ended.put(self)

    def finish(self) -> None:
        self.done = True
        if self.call is None:
            return
        if (error := self.call.exception()) is not None:
            self.why = self.link.explain(error, self.attempt.on_trial)
            if self.why.reason == "unavailable" and not self.link.path.node:
                self.link.retired = True  # a channel without calls may take 5 s to connect again
            return
        answer, node = self.call.result(), self.link.path.node
        if node and answer.answered_by not in ("", node):
            self.why = refusal("identity_mismatch", f"it leads to node {answer.answered_by}, not to {node}")
        else:
            self.topology = answer


def failures_of(probes: Iterable[Probe]) -> Failures:
    return Failures({probe.link.path: probe.why for probe in probes if probe.topology is None})


class Probes(list[Probe]):
    """The probes of one thread. They change only in `wait`."""

    def __init__(self) -> None:
        self._ended: SimpleQueue[Probe] = SimpleQueue()

    def start(self, attempt: Attempt, knock: bool = True) -> Probe:
        self.append(probe := Probe(attempt))
        if knock and attempt.link.path.via and not attempt.link.dialled:
            threading.Thread(None, probe.knock, "keelstate-knock", [self._ended], daemon=True).start()
        else:
            self._call(probe)
        return probe

    def _call(self, probe: Probe) -> None:
        try:
            probe.call = probe.attempt.probe()
            probe.call.add_done_callback(lambda _: self._ended.put(probe))
        except grpc.RpcError as e:
            probe.done, probe.why = True, probe.link.explain(e)

    def _advance(self, probe: Probe) -> None:
        if probe.relayed and probe.call is None:
            self._call(probe)
        else:
            probe.finish()

    def wait(self, deadline: float) -> bool:
        """Wait until one has made progress, and say whether one has."""
        if all(probe.done for probe in self):
            return False
        with suppress(Empty):
            self._advance(self._ended.get(timeout=max(deadline - time.monotonic(), 0)))
            while not self._ended.empty():
                self._advance(self._ended.get())
            return True
        return False

    def first_answer(self, deadline: float) -> Probe | None:
        """Return None at the deadline, or once all have failed."""
        while True:
            answered = next((probe for probe in self if probe.topology), None)
            if answered or not self.wait(deadline):
                return answered

    def close(self) -> None:
        for probe in self:
            if probe.call is not None:
                probe.call.cancel()
