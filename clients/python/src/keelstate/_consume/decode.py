"""From a message of Kafka to the record that a function gets."""

import time
from collections.abc import Callable
from datetime import datetime
from typing import Any

from .._codecs import STRING, Codec
from .._survey import watermark_time
from .._times import LAST_MS, MILLISECOND, since_1970, time_of

_MAX_KEY_BYTES = 32 << 10
_INTEGER_BYTES = {"int32": 4, "int64": 8}


class Record[K, V]:
    """A decoded record. `kafka` is confluent-kafka's Message, which has the partition, offset and headers."""

    __slots__ = ("key", "value", "kafka", "_time", "_watermark")

    def __init__(self, key: K, value: V, kafka: Any) -> None:
        self.key, self.value, self.kafka = key, value, kafka
        self._time: datetime | None = None
        self._watermark = 0

    @property
    def time(self) -> datetime:
        """The event time."""
        return self._time or time_of(self.kafka.timestamp()[1])

    @property
    def watermark(self) -> datetime | None:
        """The job's watermark, or None before the first. Event timers up to it may have fired already."""
        return watermark_time(self._watermark)

    def __repr__(self) -> str:
        return f"Record(key={self.key!r}, value={self.value!r}, time={self.time!r})"


class BadRecord(Exception):
    """`key` is encoded for the keyspace, if that was possible."""

    def __init__(self, cause: str, message: str, key: bytes | None = None) -> None:
        super().__init__(message)
        self.cause, self.key = cause, key


class Decoder:
    """`needs_time` is false for a job that may not care about the timestamps of its topic."""

    def __init__(self, keys: Codec[Any], key: Callable[[bytes], Any] | None,
                 value: Callable[[bytes | None], Any] | None,
                 event_time: Callable[[Record[Any, Any]], datetime] | None, max_ahead_ms: int,
                 needs_time: bool) -> None:
        self._keys, self._key, self._value, self._time = keys, key, value, event_time
        self._text_keys = key is None and keys is STRING
        self._max_ahead_ms, self._needs_time = max_ahead_ms, needs_time

    def decode(self, message: Any) -> tuple[Record[Any, Any], bytes, int | None]:
        """Return the record, its encoded key, and its event time if that may move the watermark."""
        if (data := message.key()) is None:
            raise BadRecord("no_key", "the record has no key; let the producer set one")
        try:  # the user's functions may raise anything
            if self._text_keys and len(data) <= _MAX_KEY_BYTES:
                key, encoded = data.decode(), data
            else:
                key, encoded = self._decode_key(data)
        except Exception as e:
            raise BadRecord("decode", f"the record's key cannot be decoded: {e}; set decode_key, or use a "
                            "new keyspace with the right key type") from e
        try:
            record = Record(key, self._value(message.value()) if self._value else message.value(), message)
            if self._time:
                record._time = self._time(record)
                ms = since_1970(record._time, "time") // MILLISECOND
            else:
                ms = message.timestamp()[1]
        except Exception as e:
            what = "tombstone" if message.value() is None else "record"
            raise BadRecord("decode", f"the {what} cannot be decoded: {type(e).__name__}: {e}; correct the "
                            "producer, decode or time", encoded) from e
        # A watermark cannot be taken back, so one record from the future would fire every timer.
        if 0 <= ms <= LAST_MS and ms < time.time() * 1000 + self._max_ahead_ms:
            return record, encoded, ms
        if self._needs_time:
            raise BadRecord("time", f"the record's event time is out of range: {ms} ms since 1970; check the "
                            "unit of the producer's times, time and max_ahead", encoded)
        return record, encoded, None

    def _decode_key(self, data: bytes) -> tuple[Any, bytes]:
        keys = self._keys
        if self._key:
            key = self._key(data)
        elif keys.type_name in ("string", "bytes"):
            key = keys.decode(data)
        elif len(data) == _INTEGER_BYTES.get(keys.type_name):
            key = keys.decode(bytes([data[0] ^ 0x80]) + data[1:])  # a stored integer has its sign flipped
        else:
            raise ValueError(f"{len(data)} bytes are no {keys.type_name}")
        if len(encoded := keys.encode(key)) > _MAX_KEY_BYTES:
            raise ValueError(f"it has {len(encoded)} bytes, at most {_MAX_KEY_BYTES}")
        return key, encoded
