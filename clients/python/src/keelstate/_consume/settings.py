"""The settings of a worker's three librdkafka clients."""

from collections.abc import Iterable, Mapping
from typing import Any

from .._errors import invalid
from .warner import KafkaLog

_OFFSETS = "the offsets in Keelstate decide where the job reads, and start where a new one begins"
_RESERVED = {
    "bootstrap.servers": "set brokers", "metadata.broker.list": "set brokers", "group.id": "set group",
    "enable.auto.commit": _OFFSETS, "auto.commit.enable": _OFFSETS, "enable.auto.offset.store": _OFFSETS,
    "auto.offset.reset": _OFFSETS, "offset.store.method": _OFFSETS,
    "enable.partition.eof": "the worker needs the ends of partitions",
    "default.topic.config": "give its settings directly",
}
_FIXED = {"enable.auto.commit": False, "enable.auto.offset.store": False}
# A short queue keeps a worker's memory apart from its backlog. It must then be refilled without delay.
_READER = {"isolation.level": "read_committed", "check.crcs": True, "queued.max.messages.kbytes": 4096,
           "queued.min.messages": 20_000, "fetch.queue.backoff.ms": 10}
# Timers wait until the group has noticed new partitions.
_MEMBER = {"topic.metadata.refresh.interval.ms": 2000, "metadata.max.age.ms": 900_000}
# An admin client warns about the settings that begin so, or refuses them.
_OF_CONSUMERS = ("group.", "session.", "heartbeat.", "partition.assignment.", "coordinator.", "max.poll.",
                 "fetch.", "max.partition.", "queued.", "isolation.", "check.crcs", "auto.", "on_commit")
_STRATEGY = "partition.assignment.strategy"
_COOPERATIVE = "cooperative-sticky"  # as the Go workers have it


class Settings:
    def __init__(self, brokers: str | Iterable[str], topic: str, group: str,
                 config: Mapping[str, Any]) -> None:
        addresses = list(brokers) if isinstance(brokers, Iterable) else []
        if not addresses or not all(isinstance(address, str) and address for address in addresses):
            raise invalid(f"expected HOST:PORT of at least one broker, got {brokers!r}", "brokers")
        for name, value in config.items():
            if not isinstance(name, str):
                raise invalid(f"name each setting with a str, not {name!r}", "config")
            agrees = name in _FIXED and value in (False, "false")
            if not agrees and (remedy := _RESERVED.get(name.removeprefix("topic."))):
                raise invalid(f"leave out {name}; {remedy}", "config")
        self.brokers = brokers if isinstance(brokers, str) else ",".join(addresses)
        common = {"logger": KafkaLog(topic), **config, **_FIXED, "bootstrap.servers": self.brokers,
                  "group.id": group}
        self.admin = {name: value for name, value in common.items()
                      if name not in _FIXED and not name.startswith(_OF_CONSUMERS)}
        self.admin["allow.auto.create.topics"] = False
        self.member: dict[str, Any] = {**_MEMBER, **common}
        if config.get("group.protocol") != "consumer":
            self.member.setdefault(_STRATEGY, _COOPERATIVE)
        self.incremental = self.member.get(_STRATEGY, _COOPERATIVE) == _COOPERATIVE
        self.reader = {**_READER, **common, "auto.offset.reset": "error", "enable.partition.eof": True}
        self.reader.pop("group.instance.id", None)
