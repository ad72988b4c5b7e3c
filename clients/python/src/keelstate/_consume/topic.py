"""Reads a topic, and asks what it has."""

import base64
import struct
from concurrent.futures import Future, wait
from typing import Any, NamedTuple

from confluent_kafka import (
    Consumer, IsolationLevel, KafkaError, KafkaException, TopicCollection, TopicPartition)
from confluent_kafka.admin import AdminClient, OffsetSpec

from .._errors import Error, invalid
from .member import PATIENCE_SECONDS, Member, refusal
from .problems import Fatal, Interrupted, KafkaAway, Problem
from .settings import Settings

_SERVE_SECONDS = 0.1
_UNKNOWN_TOPIC = KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.TOPIC_EXCEPTION

# A partition, an offset, its leader epoch plus 1 and its Message. Those are 0 and None without a record.
Polled = tuple[int, int, int, Any]


class Extent(NamedTuple):
    """A topic at one moment. `id` changes when it is recreated, and `offsets` are by partition."""

    id: str
    offsets: list[range]


def _topic_id(uuid: Any) -> str:
    """Write it as Kafka's tools do, which librdkafka does not. A broker before version 2.8 has none."""
    data = struct.pack(">qq", uuid.get_most_significant_bits(), uuid.get_least_significant_bits())
    return base64.urlsafe_b64encode(data).decode().rstrip("=") if any(data) else ""


class Topic:
    def __init__(self, name: str, settings: Settings) -> None:
        self._name, self._settings = name, settings
        self._reader: Any = None
        self._id = ""  # of the topic that the reader was made for
        self._seen = False
        try:
            self._admin = AdminClient(settings.admin)
            self.member = Member(name, settings)
        except KafkaException as e:
            raise invalid(e.args[0].str(), "config") from None

    def extent(self) -> Extent:
        topic_id, count = self._describe()
        try:  # list_offsets goes by cached partitions and leaders, which describe_topics does not renew
            self._admin.list_topics(self._name, PATIENCE_SECONDS)
        except KafkaException as e:
            raise self._explain(e.args[0]) from None
        starts, ends = self._offsets(count, OffsetSpec.earliest()), self._offsets(count, OffsetSpec.latest())
        return Extent(topic_id, [range(start, end) for start, end in zip(starts, ends)])

    def seek(self, topic_id: str, offsets: dict[int, int]) -> None:
        """Make `poll` return these partitions from these offsets, and no others."""
        if self._reader is not None:
            self._reader.close()
            self._reader = None
        if offsets:
            self._id, self._reader = topic_id, Consumer(self._settings.reader)
            self._reader.assign([TopicPartition(self._name, *at) for at in offsets.items()])

    def poll(self, seconds: float, limit: int) -> tuple[list[Polled], Exception | None]:
        """Return records, and the error that follows them."""
        polled: list[Polled] = []
        failure = None
        for message in self._messages(seconds, limit):
            if (error := message.error()) is None:
                epoch = 0 if (epoch := message.leader_epoch()) is None else epoch + 1
                polled.append((message.partition(), message.offset(), epoch, message))
            elif error.code() == KafkaError._PARTITION_EOF:  # past transaction markers and compacted offsets
                polled.append((message.partition(), message.offset() - 1, 0, None))
            else:
                failure = self._fetch_failure(message, error)
                break
        try:
            # librdkafka reads on in a recreated topic, and a message does not say which one it is of.
            if polled and self._describe()[0] != self._id:
                return [], Interrupted("the topic was recreated")
        except KafkaAway as e:
            return [], e
        return polled, failure

    def close(self) -> None:
        try:
            self.seek("", {})
        finally:
            self.member.close()

    def _messages(self, seconds: float, limit: int) -> list[Any]:
        """Wait for the first one only."""
        if self._reader is None:
            self.member.changed.wait(seconds)
            return []
        first = self._reader.poll(seconds)
        return [] if first is None else [first, *self._reader.consume(limit - 1, 0)]

    def _fetch_failure(self, message: Any, error: Any) -> Exception:
        # Where it may not reset the offset, librdkafka names a truncation only in the text.
        if error.code() == KafkaError._LOG_TRUNCATION or "log truncation" in error.str():
            return Fatal(Problem(
                "truncated", f"Kafka has lost records: {error.str()}; to read those that replace them, stop "
                "the workers and set their offset with: keelctl job reset", self._name, message.partition(),
                message.offset()))
        return refusal(error) or KafkaAway(f"reading partition {message.partition()}: {error.str()}")

    def _describe(self) -> tuple[str, int]:
        asked = self._admin.describe_topics(TopicCollection([self._name]), request_timeout=PATIENCE_SECONDS)
        topic, self._seen = self._result(asked[self._name]), True
        return _topic_id(topic.topic_id), len(topic.partitions)

    def _offsets(self, count: int, which: Any) -> list[int]:
        """The records of open transactions count, so a partition that has any is not idle."""
        asked = self._admin.list_offsets(
            {TopicPartition(self._name, partition): which for partition in range(count)},
            isolation_level=IsolationLevel.READ_UNCOMMITTED, request_timeout=PATIENCE_SECONDS)
        offsets = [self._result(asked[at]).offset for at in sorted(asked, key=lambda at: int(at.partition))]
        if min(offsets) < 0:
            raise KafkaAway("a partition has no offsets yet")
        return offsets

    def _result(self, answer: Future[Any]) -> Any:
        while True:
            self._admin.poll(0)  # for its log and the user's callbacks
            self.member.check()
            if wait([answer], _SERVE_SECONDS).done:
                break
        try:
            return answer.result()
        except KafkaException as e:
            raise self._explain(e.args[0]) from None

    def _explain(self, error: Any) -> Exception:
        if error.code() in _UNKNOWN_TOPIC and not self._seen:
            return Fatal(Error("not_found", f"Kafka has no {self._name!r}; create or correct it", "topic"))
        return refusal(error) or KafkaAway(
            f"asking Kafka at {self._settings.brokers}: {error.str()}; if it runs, check brokers and config")
