"""Warnings about what may last."""

import logging
import math
import time

from .._log import log, printable

_REPEAT_SECONDS = 10.0


class Warner:
    """Repeats a text at most every ten seconds."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._warned: dict[str, float] = {}

    def __call__(self, text: str, cause: object) -> None:
        if (now := time.monotonic()) - self._warned.get(text, -math.inf) > _REPEAT_SECONDS:
            self._warned[text] = now
            log.warning("topic %s: %s: %s", self._topic, text, printable(str(cause)))


class KafkaLog:
    """Takes librdkafka's log, which has a line for each failed attempt to connect."""

    def __init__(self, topic: str) -> None:
        self._warn = Warner(topic)

    def log(self, level: int, template: str, facility: str, *rest: object) -> None:
        if level < logging.WARNING and facility != "FAIL":
            log.log(level, template, facility, *rest)
        elif level >= logging.WARNING:
            self._warn(f"librdkafka reports {facility}", rest[-1])
