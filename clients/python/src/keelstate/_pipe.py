"""Many requests at once on one WriteStream or ReadStream."""

import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import grpc

from ._connection import ATTEMPT_SECONDS, Connection
from ._distance import AnswerTimes
from ._errors import Error, refusal
from ._fork import using_grpc
from ._link import Attempt, Link
from ._wire import VARINT
from .v1 import cluster_pb2, common_pb2, state_pb2

# It gets the result or None, and why the request failed or None. The router's lock is held.
Done = Callable[[Any, common_pb2.ErrorDetail | None], None]

WRITES, READS = "State/WriteStream", "State/ReadStream"
_REPLIES = {WRITES: state_pb2.WriteResults, READS: state_pb2.ReadResults}
_MESSAGE_BYTES = 1 << 20
_MESSAGE_REQUESTS = 512
_IDLE_SECONDS = 10.0
# In Python a message costs more than a hundred mutations do. So while this many requests are
# unanswered, further ones gather until they are half as many, but no longer than this.
_LINGER_REQUESTS = 4
_LINGER_SECONDS = 0.02
# A node refuses a stream for these reasons before it reads from it.
_UNREAD = ("unauthenticated", "permission_denied", "identity_mismatch")


class Pipe:
    """One stream to one node. What is queued while a message is being sent shares the next one.

    It has a thread that receives, and gRPC has one that sends. They end when the stream breaks
    or has been idle for a while. Callers of its methods hold `lock`.
    """

    def __init__(self, connection: Connection, lock: threading.RLock, link: Link, method: str) -> None:
        self.open = True
        self._connection, self._link, self._method = connection, link, method
        self._lock, self._work = lock, threading.Condition(lock)
        self._tag = 0
        self._queued: dict[int, tuple[bytes, Done]] = {}
        self._sent: dict[int, Done] = {}
        self._call: Any = None
        self._last_message = 0.0
        self._times = AnswerTimes()

    @property
    def next_tag(self) -> int:
        return self._tag + 1

    def send(self, request: bytes, done: Done) -> int:
        """Queue an encoded request without a tag, and return its tag."""
        self._tag += 1
        self._queued[self._tag] = request, done
        if len(self._queued) == 1 or self._worth_sending():
            self._work.notify()
        return self._tag

    def recall(self, tag: int) -> bool:
        """Take a request back if it has not left."""
        return self._queued.pop(tag, None) is not None

    def drop(self, tag: int) -> bool:
        """Stop waiting for an answer. Say whether the request never left."""
        self._sent.pop(tag, None)
        return self.recall(tag)

    def still_needed(self) -> bool:
        """End the stream if its link is retired and nothing waits on it. Say whether it is open."""
        if self._link.retired and not self._sent and not self._queued:
            self.open = False
            self._work.notify()
        return self.open

    def fail(self, why: common_pb2.ErrorDetail) -> None:
        """End the stream. Its status says nothing about the requests that have left."""
        self.open = False
        self._work.notify()
        if self._call is not None:
            self._call.cancel()
        unsent, sent = common_pb2.ErrorDetail(), common_pb2.ErrorDetail()
        unsent.CopyFrom(why)
        sent.CopyFrom(why)
        unsent.outcome = common_pb2.OUTCOME_NOT_APPLIED
        sent.outcome = unsent.outcome if why.reason in _UNREAD else common_pb2.OUTCOME_UNKNOWN
        # One at a time, because an answer may drop other requests.
        while self._sent:
            self._sent.pop(next(iter(self._sent)))(None, sent)
        while self._queued:
            self._queued.pop(next(iter(self._queued)))[1](None, unsent)

    def run(self) -> None:
        why = refusal("unavailable", f"{self._link.path}: it has ended the stream", retryable=True)
        try:
            with using_grpc():
                attempt = self._connection.attempt(ATTEMPT_SECONDS, self._link)
                try:
                    self._receive(attempt)
                except grpc.RpcError as e:
                    why = self._connection.explain(e, attempt)
        except Error as e:
            why = refusal("closed", str(e))
        finally:
            with self._lock:
                self.fail(why)

    def _receive(self, attempt: Attempt) -> None:
        # gRPC takes requests before it has a connection. Without this call, none could be
        # known not to have left for a node that is down.
        attempt.call("Cluster/GetTopology", cluster_pb2.GetTopologyRequest(), cluster_pb2.Topology)
        call = attempt.exchange(self._method, self._messages(), _REPLIES[self._method])
        with self._lock:
            self._call = call
            if not self.open:
                return
        for message in call:
            with self._lock:
                for result in message.results:
                    if result.tag == self._times.tag:
                        self._times.answered(time.monotonic())
                    if done := self._sent.pop(result.tag, None):
                        done(result, result.error if result.HasField("error") else None)
                if self._queued and self._worth_sending():
                    self._work.notify()
                self.still_needed()

    def _messages(self) -> Iterator[bytes]:
        while pieces := self._take():
            yield b"".join(pieces)

    def _take(self) -> list[bytes]:
        """Wait for requests. Return the pieces of one message, or none at the end."""
        with self._lock:
            self._wait_for_requests()
            pieces: list[bytes] = []
            taken: list[int] = []
            size = 0
            for tag, (request, done) in self._queued.items():
                size += len(request)
                if taken and (size > _MESSAGE_BYTES or len(taken) == _MESSAGE_REQUESTS):
                    break
                number = VARINT[tag]  # field 1 of a request, which is field 1 of the message
                pieces += b"\x0a", VARINT[1 + len(number) + len(request)], b"\x08", number, request
                self._sent[tag] = done
                taken.append(tag)
            for tag in taken:
                del self._queued[tag]
            if taken and self._times.tag not in self._sent:
                self._times.sent(taken[0], time.monotonic())
            self._last_message = 0.0 if self._queued else time.monotonic()  # what did not fit follows at once
            return pieces

    def _worth_sending(self) -> bool:
        return len(self._sent) < _LINGER_REQUESTS or 2 * len(self._queued) >= len(self._sent)

    def _wait_for_requests(self) -> None:
        while self.open:
            if not self._queued:
                tag = self._tag
                if not self._work.wait(_IDLE_SECONDS) and tag == self._tag and not self._sent:
                    self.open = False
                continue
            linger = self._last_message + self._times.patience(_LINGER_SECONDS) - time.monotonic()
            if linger <= 0 or self._worth_sending():
                return
            self._work.wait(linger)
