"""What all calls of a client share, and the retry loop of those that any node answers."""

import os
import threading
import time
import weakref
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial

import grpc
from google.protobuf.message import Message

from ._era import Eras
from ._errors import Error, closed, from_detail
from ._fork import using_grpc
from ._interrupts import held, uninterrupted
from ._link import MAX_MESSAGE_BYTES, Attempt, Link
from ._metrics import Metrics, Operation
from ._outage import Outage
from ._paths import PATH_FAILURES, Paths
from ._probes import Probe, Probes
from ._retries import Retries
from ._steps import call_began
from ._threads import Threads
from ._tls import Certificates
from ._waiting import Signal, block
from .v1.common_pb2 import ErrorDetail


ATTEMPT_SECONDS = 5.0
_TOPOLOGY_SECONDS = 30.0
_STAGGER_SECONDS = 0.25
_TICK_SECONDS = 0.25
_RELOAD_SECONDS = 1.0
_VERIFY_SECONDS = 300.0  # connections with TLS are replaced so often, because certificates expire
# These requests are steps of a call that is measured elsewhere. Any other is a control call.
_STEPS: dict[str, Operation | None] = {
    "State/Write": "write", "State/Read": "read", "Cluster/GetTopology": None}


class Connection:
    """Uses one node until it fails, and then the next."""

    def __init__(self, endpoints: list[str], certs: Certificates | None, timeout: float,
                 metrics: Metrics) -> None:
        self.timeout, self.metrics = timeout, metrics
        # The highest numbers in any answer so far.
        self.revision = self.barrier = 0
        self.eras = Eras()
        self.threads = Threads()
        self.paths = Paths(endpoints, certs, self.threads, metrics)
        self.outage = Outage(self.paths)
        self.routing_lock = threading.RLock()  # the router's
        self.closing = False  # from then on, only the thread `closer` begins attempts
        self.closer: threading.Thread | None = None
        self._certs = certs
        self._topology_due = self._reloaded_at = self._verified_at = time.monotonic()
        self._reloading = threading.Lock()
        self._ticking = False
        self._lock = self.paths.lock
        self._closed = Signal()
        self._pid = os.getpid()

    def check_process(self) -> None:
        if os.getpid() != self._pid:  # both processes would use the same sequence numbers
            raise Error("closed", "a Client cannot be used after a fork; create one in each process")

    def deadline(self) -> float:
        """Start a call and return its deadline."""
        self.check_process()
        if held(self.routing_lock) or held(self._lock):
            raise Error("conflict", "a signal handler has interrupted a call of this client, and can only "
                        "close it; let the handler set a flag, and make this call afterwards")
        return call_began() + self.timeout

    def saw(self, revision: int = 0, barrier: int = 0) -> None:
        with self._lock:
            self.revision, self.barrier = max(self.revision, revision), max(self.barrier, barrier)

    def call[M: Message](self, method: str, request: Message, reply: type[M], deadline: float | None = None,
                         writes: bool = False, also: tuple[str, ...] = ()) -> M:
        if request.ByteSize() > MAX_MESSAGE_BYTES:
            raise Error("too_large", "the request has more than 16 MiB; split it")
        return self.run(lambda attempt: attempt.call(method, request, reply), deadline, writes, also,
                        _STEPS.get(method, "control"))

    def run[T](self, send: Callable[[Attempt], T], deadline: float | None = None, writes: bool = False,
               also: tuple[str, ...] = (), operation: Operation | None = "control") -> T:
        """Repeat send until a node decides it or the deadline passes. `also` has more reasons to retry."""
        deadline = deadline or self.deadline()
        with self.metrics.call(operation if operation == "control" else None):
            if time.monotonic() >= self._topology_due and not self.closing:
                self._learn_topology(Retries(operation, deadline))
            return self._retry(send, Retries(operation, deadline, writes, also))

    def _retry[T](self, send: Callable[[Attempt], T], retries: Retries) -> T:
        seconds = ATTEMPT_SECONDS
        while True:
            try:
                with using_grpc():
                    result = send(attempt := self._next_attempt(retries, self.paths.first(), seconds))
                self.outage.answered()
                return result
            except grpc.RpcError as e:
                why = self.explain(e, attempt)
            if not self._failed(retries, attempt, why):
                self.outage.answered()
                # The session records a failed condition, so that holds for all attempts.
                raise from_detail(why, retries.maybe_applied and why.reason != "precondition_failed")
            if why.reason == "deadline":
                seconds *= 2  # a large message may need longer
            self._back_off(retries)

    def _learn_topology(self, retries: Retries) -> None:
        self._reload_certs()  # nothing has watched them before the first call
        while True:
            with using_grpc(), closing(Probes()) as probes:
                answered = self._ask_in_turn(probes, retries)
            if answered and (topology := answered.topology):
                self.paths.prefer(answered.link)
                if topology.shards:  # an initialization that has none yet may never finish
                    self.paths.learn(topology)
                    self._topology_due = time.monotonic() + _TOPOLOGY_SECONDS
                return
            self._reload_certs()
            if not any([self._failed(retries, probe.attempt, probe.why) for probe in probes]):
                self.outage.answered()
                raise retries.error()
            self._back_off(retries)

    def _ask_in_turn(self, probes: Probes, retries: Retries) -> Probe | None:
        """Ask one more node whenever the others have failed or are slow, so a silent one costs little."""
        links = self.paths.candidates()
        stagger = min(_STAGGER_SECONDS, retries.remaining() / (2 * len(links)))
        for link in links:
            probes.start(self._next_attempt(retries, link, ATTEMPT_SECONDS))
            if probes.first_answer(time.monotonic() + stagger) or time.monotonic() >= retries.deadline:
                break
        return probes.first_answer(retries.deadline)

    def _next_attempt(self, retries: Retries, link: Link, seconds: float) -> Attempt:
        self._check_open(retries)
        if not self._ticking:
            self._start_ticking()
        seconds = min(seconds, retries.remaining())
        self.outage.waiting(seconds)
        return Attempt(link, seconds, self.paths.cluster, self.paths.use(link))

    def _check_open(self, retries: Retries) -> None:
        if self.closing and (self._closed.is_set or self.closer is not threading.current_thread()):
            raise closed(retries.maybe_applied)

    def _failed(self, retries: Retries, attempt: Attempt, why: ErrorDetail) -> bool:
        """Say whether another attempt may succeed."""
        if why.reason in PATH_FAILURES:
            self.paths.doubt(attempt.link)
        if again := retries.note(attempt, why):
            self.paths.leave(attempt.link)
        return again

    def _back_off(self, retries: Retries) -> None:
        self._check_open(retries)
        if retries.untrusted.issuperset(link.path for link in self.paths.candidates()):
            self.outage.answered()
            raise retries.error()
        seconds = retries.pause()
        self.metrics.retried(retries.operation, retries.why.reason)
        if retries.why.reason == "overloaded":
            self.metrics.throttled(retries.why.field, seconds)
        self.pause(seconds)

    def attempt(self, seconds: float | None, link: Link) -> Attempt:
        """Begin an attempt at a chosen node."""
        if self.closing:
            raise closed()
        return Attempt(link, seconds, self.paths.cluster, self.paths.use(link))

    def explain(self, error: grpc.RpcError, attempt: Attempt) -> ErrorDetail:
        """Describe the failure of an attempt, and load certificates that may mend it."""
        why = attempt.link.explain(error, attempt.on_trial)
        if why.reason in ("unavailable", "unauthenticated"):
            self._reload_certs()
            if attempt.link.retired:
                why.reason, why.retryable = "unavailable", True
        return why

    def _reload_certs(self) -> None:
        if self._certs is not None:
            uninterrupted(partial(self._follow_certs, self._certs))

    def _follow_certs(self, certs: Certificates) -> None:
        with self._reloading:
            old, now = certs.trust, time.monotonic()
            certs.reload()
            new, self._reloaded_at = certs.trust, now
            if new != old or now >= self._verified_at + _VERIFY_SECONDS:
                self._verified_at = now
                self.paths.renew(at_once=new.files[0] != old.files[0] or not new.revoked <= old.revoked)

    def pause(self, seconds: float) -> None:
        """Wait, but no longer than until the client is closed."""
        block(self._closed, seconds)

    def _start_ticking(self) -> None:
        with self._lock:
            if not self._ticking:
                tick = weakref.WeakMethod(self._tick)
                self.threads.spawn(partial(_keep_ticking, tick, self._closed, self.paths), "paths")
                self._ticking = True

    def _tick(self) -> None:
        if time.monotonic() >= self._reloaded_at + _RELOAD_SECONDS:
            self._reload_certs()
        self.paths.tick()
        self.metrics.publish()
        self.outage.check()

    def close(self) -> None:
        self._closed.set()
        self.outage.answered()
        self.paths.close()


def _keep_ticking(method: Callable[[], Callable[[], None] | None], stop: Signal, paths: Paths) -> None:
    """Run until the client is closed, or was dropped without that."""
    while not block(stop, _TICK_SECONDS):
        if (tick := method()) is None:
            return paths.close()
        with suppress(RuntimeError):  # no thread can be started now; revocations must still be followed
            tick()
        del tick
