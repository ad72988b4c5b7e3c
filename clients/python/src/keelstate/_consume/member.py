"""The worker's membership in its consumer group."""

import threading
from typing import Any

from confluent_kafka import OFFSET_END, Consumer, KafkaError, KafkaException, TopicPartition

from .._errors import Error
from .._log import log
from .problems import Fatal
from .settings import Settings
from .warner import Warner

PATIENCE_SECONDS = 5.0  # for a request that the worker waits for
_HAND_OVER_SECONDS = 10.0  # how long a rebalance waits for the worker; the next one fences it anyway
_POLL_SECONDS = 0.05
_REFUSALS = {
    "unauthenticated": (KafkaError._AUTHENTICATION, KafkaError.SASL_AUTHENTICATION_FAILED,
                        KafkaError.UNSUPPORTED_SASL_MECHANISM, KafkaError.ILLEGAL_SASL_STATE),
    "permission_denied": (KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.GROUP_AUTHORIZATION_FAILED),
    "conflict": (KafkaError.INVALID_SESSION_TIMEOUT, KafkaError.INCONSISTENT_GROUP_PROTOCOL,
                 KafkaError.FENCED_INSTANCE_ID, KafkaError.GROUP_MAX_SIZE_REACHED, KafkaError._FATAL),
}
_REBALANCING = KafkaError.REBALANCE_IN_PROGRESS, KafkaError.ILLEGAL_GENERATION, KafkaError._ASSIGNMENT_LOST


def refusal(error: Any) -> Fatal | None:
    """Describe a KafkaError that no wait removes."""
    code = KafkaError._FATAL if error.fatal() else error.code()
    if code == KafkaError._AUTHENTICATION and ("Local: " in error.str() or "token" in error.str()):
        return None  # the connection broke during the handshake, or an OAuth token has yet to be renewed
    for reason, codes in _REFUSALS.items():
        if code in codes:
            return Fatal(Error(reason, f"Kafka refuses the worker: {error.str()}; check config and the "
                               "worker's permissions"))
    return None


class Member:
    """Its client fetches nothing, so neither a rebalance nor an offset in Kafka can move where a job reads.

    Only its own thread uses that client. So no wait of the worker counts towards max.poll.interval.ms.
    """

    def __init__(self, topic: str, settings: Settings) -> None:
        self._topic, self._settings, self._warn = topic, settings, Warner(topic)
        self._failure: Fatal | None = None
        self._lock = threading.Lock()  # guards the next five
        self._assigned: set[int] = set()
        self._closing = False
        self.changed = threading.Event()
        self._followed = threading.Event()
        self._offsets: dict[int, int] = {}
        self._client = Consumer({**settings.member, "error_cb": self._on_error})
        self._thread = threading.Thread(target=self._serve, name="keelstate-group", daemon=True)
        self._thread.start()

    def check(self) -> None:
        if self._failure:
            raise self._failure

    def assignment(self) -> tuple[list[int], threading.Event] | None:
        """Return the partitions if they have changed. Set the event after letting go of the others."""
        with self._lock:
            changed = self.changed.is_set()
            self.changed.clear()
            return (sorted(self._assigned), self._followed) if changed else None

    def commit(self, offsets: dict[int, int]) -> None:
        """Publish offsets for lag tools soon, and before their partitions are handed over."""
        with self._lock:
            self._offsets.update(offsets)

    def close(self) -> None:
        with self._lock:
            self._closing = True
            self._followed.set()
        self._thread.join(PATIENCE_SECONDS)  # otherwise its session times out

    def _serve(self) -> None:
        try:
            self._client.subscribe([self._topic], on_assign=self._on_assign, on_revoke=self._on_revoke)
            while not self._closing:
                if (message := self._client.poll(_POLL_SECONDS)) is not None and message.error():
                    self._on_error(message.error())
                self._send_offsets()
            self._send_offsets()
        except Exception as e:  # a callback in the user's settings may raise anything
            self._failure = self._failure or isinstance(e, KafkaException) and refusal(e.args[0]) or Fatal(e)
        finally:
            self._client.close()

    def _on_error(self, error: Any) -> None:
        self._failure = self._failure or refusal(error)
        log.info("topic %s: the consumer group reports: %s", self._topic, error.str())
        if users := self._settings.member.get("error_cb"):
            users(error)

    def _on_assign(self, client: Any, partitions: list[Any]) -> None:
        ends = [TopicPartition(self._topic, p.partition, OFFSET_END) for p in partitions]
        (client.incremental_assign if self._settings.incremental else client.assign)(ends)
        client.pause(ends)
        self._change(self._assigned | {p.partition for p in partitions})

    def _on_revoke(self, client: Any, partitions: list[Any]) -> None:
        followed = self._change(self._assigned - {p.partition for p in partitions})
        if not self._closing:
            followed.wait(_HAND_OVER_SECONDS)
        self._send_offsets()

    def _change(self, assigned: set[int]) -> threading.Event:
        log.info("topic %s: the worker is assigned the partitions %s", self._topic, sorted(assigned))
        with self._lock:
            self._assigned, self._followed = assigned, threading.Event()
            self.changed.set()
            return self._followed

    def _send_offsets(self) -> None:
        with self._lock:
            offsets, self._offsets = self._offsets, {}
        try:
            if offsets:
                self._client.commit(offsets=[TopicPartition(self._topic, *at) for at in offsets.items()],
                                    asynchronous=False)
        except KafkaException as e:
            if e.args[0].code() not in _REBALANCING:  # the next one succeeds
                self._warn("offsets were not committed to Kafka, so lag tools show too much", e.args[0].str())
