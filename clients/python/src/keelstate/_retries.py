"""The failed attempts of one call that any node answers."""

import random
import time
from collections import Counter

from ._errors import Error, from_detail, refusal
from ._link import Attempt, Path
from ._metrics import Operation
from ._paths import PATH_FAILURES
from ._probes import Failures
from .v1.common_pb2 import OUTCOME_NOT_APPLIED, ErrorDetail

# These are not marked retryable, but every request of this client is safe to repeat.
_TRY_ANOTHER_NODE = ("outcome_unknown", "deadline", "closed", "disk_failed", "identity_mismatch")
MAX_INTERNAL = 3  # attempts of a write that meet `internal`; the next node may fail at the same request
_DIALS = 10  # failed handshakes at one address; a load balancer may lead to a trusted node the next time
_UNTRIED = refusal("deadline", "the timeout passed before the request could be sent; check the cluster's "
                   "status, or use a longer timeout")


class Retries:
    """`also` has more reasons to retry."""

    def __init__(self, operation: Operation | None, deadline: float, writes: bool = False,
                 also: tuple[str, ...] = ()) -> None:
        self.operation, self.deadline = operation, deadline
        self.maybe_applied = False
        self.why = _UNTRIED
        self.untrusted: set[Path] = set()
        self._writes, self._also = writes, also
        self._failures = Failures()
        self._pause = 0.01
        self._internal = 0
        self._dials: Counter[Path] = Counter()

    def note(self, attempt: Attempt, why: ErrorDetail) -> bool:
        """Take in a failure, and say whether another attempt may succeed."""
        path = attempt.link.path
        self.maybe_applied |= self._writes and why.outcome != OUTCOME_NOT_APPLIED
        # An attempt that had only the last moment of the call says nothing new about its address.
        if why.reason != "deadline" or path not in self._failures or (attempt.seconds or 0) > self._pause:
            self.why = self._failures[path] = why
        if why.reason == "internal" and self._writes:
            self._internal += 1
            return self._internal < MAX_INTERNAL
        if why.reason in ("unauthenticated", "identity_mismatch"):
            if attempt.on_trial or attempt.link.retired:
                return True
            self._dials[path] += 1
            if why.reason == "unauthenticated" and why.retryable and self._dials[path] < _DIALS:
                attempt.link.retired = True
                return True
            self.untrusted.add(path)
        return why.retryable or why.reason in _TRY_ANOTHER_NODE or why.reason in self._also

    def remaining(self) -> float:
        """Return the seconds until the deadline, or raise if there are none."""
        if (seconds := self.deadline - time.monotonic()) <= 0:
            raise self.error()
        return seconds

    def pause(self) -> float:
        """Return the seconds until the next attempt, or raise if that would be too late."""
        wait = max(random.uniform(self._pause / 2, self._pause), self.why.retry_after_ms / 1000)
        if wait >= self.remaining():
            raise self.error()
        self._pause = min(2 * self._pause, 0.25)
        return wait

    def error(self) -> Error:
        """Name each address that was tried. The reason is a node's, if one has given any."""
        answers = [why for why in (self.why, *self._failures.values()) if why.reason not in PATH_FAILURES]
        whole = ErrorDetail()
        whole.CopyFrom(answers[0] if answers else self.why)
        whole.message = str(self._failures) or whole.message
        whole.hint = "; ".join({why.hint: None for why in self._failures.values() if why.hint})
        return from_detail(whole, self.maybe_applied)
