"""What the user has said about a worker, after it was checked."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .._codecs import Codec
from .._timers import Timer
from ..v1.common_pb2 import Declaration
from .decode import Decoder, Record
from .problems import Problem


@dataclass(frozen=True)
class TimerSet:
    state: Declaration
    keys: Codec[Any]
    in_event_time: bool
    fire: Callable[[Timer[Any]], object]


@dataclass(frozen=True)
class Options:
    topic: str
    group: str
    decoder: Decoder
    on_record: Callable[[Record[Any, Any]], object]
    timers: list[TimerSet]
    on_problem: Callable[[Problem], object] | None
    start: dict[int, int]
    other_groups: frozenset[str]
    lateness_ms: int
    idle_seconds: float

    def is_of_topic(self, partition: str) -> bool:
        return bool(re.fullmatch(re.escape(self.topic) + "-[0-9]+", partition))
