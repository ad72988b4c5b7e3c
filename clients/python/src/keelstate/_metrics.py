"""The client's OpenTelemetry metrics. All clients share the names in docs/client-metrics.md."""

import importlib
import time
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Literal, Protocol

from ._errors import Error, invalid
from ._log import log

Operation = Literal["write", "read", "scan", "control"]

_METER = "keelstate.client"
_BOUNDS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
# Those of docs/errors.md. Any other becomes "other", so that the labels are bounded.
REASONS = frozenset("""
    already_founded checkpoint_failed closed compacted conflict corrupt cursor_expired damaged deadline
    disk_failed disk_full fenced format_version identity_mismatch internal invalid_argument no_quorum
    no_such_shard not_found not_founded not_leader not_ready object_store out_of_range outcome_unknown
    overloaded permission_denied position_mismatch precondition_failed quota_exceeded reopen rolled_back
    session_ended session_forgotten_number session_order session_stale session_window shutting_down
    stale_epoch too_large unauthenticated unavailable undeclared_state unsupported wrong_kind wrong_range
""".split())
_UNMEASURED = nullcontext()


class MeterProvider(Protocol):
    """What the client needs of opentelemetry.metrics.MeterProvider, which may not be installed."""

    def get_meter(self, name: str, /) -> Any: ...


class Metrics:
    """Measurements are queued, so they may be taken under a lock. `publish` hands them to the provider."""

    def __init__(self, provider: MeterProvider | None) -> None:
        self._queue: deque[tuple[Callable[[float, Any], None], float, dict[str, str]]] = deque()
        meter = _meter(provider)
        self.on = meter is not None
        if not self.on:
            return
        self._calls = meter.create_counter(_METER + ".calls", "{call}", "Calls that have ended.")
        duration = _METER + ".call.duration", "s", "The time of a call with its retries."
        try:
            self._duration = meter.create_histogram(*duration, explicit_bucket_boundaries_advisory=_BOUNDS)
        except TypeError:  # another package has installed an API older than 1.30
            self._duration = meter.create_histogram(*duration)
        self._errors = meter.create_counter(_METER + ".errors", "{call}", "Calls that ended in an error.")
        self._retries = meter.create_counter(_METER + ".retries", "{attempt}", "Attempts to be repeated.")
        self._throttled = meter.create_counter(_METER + ".throttled", "s", "Pauses for overloaded nodes.")
        self._detours = meter.create_up_down_counter(_METER + ".detours", "{node}", "Nodes on a detour.")

    def call(self, operation: Operation | None) -> AbstractContextManager[None]:
        """Measure a block as one call."""
        return _Call(self, operation) if self.on and operation else _UNMEASURED

    def opening(self, operation: Operation) -> AbstractContextManager[None]:
        """Measure the first step of a call, which ends the call only if it fails."""
        return _Opening(self, operation) if self.on else _UNMEASURED

    def ended(self, operation: Operation, began: float, reason: str = "") -> None:
        if self.on:
            self._queue.append((self._calls.add, 1, labels := {"operation": str(operation)}))
            self._queue.append((self._duration.record, time.monotonic() - began, labels))
            if reason:
                self._queue.append((self._errors.add, 1, _labels(operation, reason)))

    def retried(self, operation: Operation | None, reason: str) -> None:
        if self.on and operation:
            self._queue.append((self._retries.add, 1, _labels(operation, reason)))

    def throttled(self, field: str, seconds: float) -> None:
        """`field` is that of the node's refusal."""
        if self.on:
            cause = "quota" if field == "quota" else "load"
            self._queue.append((self._throttled.add, seconds, {"cause": cause}))

    def detours(self, change: int) -> None:
        if self.on and change:
            self._queue.append((self._detours.add, change, {}))

    def publish(self) -> None:
        while self._queue:
            try:
                record, amount, labels = self._queue.popleft()
            except IndexError:
                return
            try:
                record(amount, labels)
            except Exception:  # it must not look like the failure of a write that was applied
                self.on = False
                self._queue.clear()
                log.exception("the meter provider has failed, so this client records no more metrics")


class _Call(AbstractContextManager[None]):
    def __init__(self, metrics: Metrics, operation: Operation) -> None:
        self._metrics, self._operation, self._began = metrics, operation, time.monotonic()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        abandoned = isinstance(error, GeneratorExit)  # maybe by the garbage collector, under any lock
        reason = isinstance(error, Error) and error.reason or "other"
        self._metrics.ended(self._operation, self._began, reason if error and not abandoned else "")
        if not abandoned:
            self._metrics.publish()


class _Opening(_Call):
    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error:
            super().__exit__(kind, error, traceback)


def _labels(operation: Operation, reason: str) -> dict[str, str]:
    return {"operation": operation, "reason": reason if reason in REASONS else "other"}


def _meter(provider: MeterProvider | None) -> Any:
    if provider is None:
        try:
            return importlib.import_module("opentelemetry.metrics").get_meter(_METER)
        except ImportError:
            return None
    if isinstance(provider, type) or not hasattr(provider, "get_meter"):
        raise invalid(f"use a MeterProvider of OpenTelemetry, not {provider!r}", "meter_provider")
    return provider.get_meter(_METER)
