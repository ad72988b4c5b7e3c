"""The runs of functions that are stored together, by key."""

from abc import ABC, abstractmethod

from .view import View, Write


class Task(ABC):
    """One run of a function. `partition` goes with the timers that it sets, and `time_ms` with its writes."""

    __slots__ = ("partition", "time_ms")
    partition: int
    time_ms: int | None

    @abstractmethod
    def run(self, key: Key) -> object:
        """Call the function, and return its result."""

    @abstractmethod
    def blame(self, what: str) -> str:
        """Return the text of an error, with the record or timer and a remedy."""


class Key:
    """What the tasks of a batch do to one key. The conditions are encoded, and each is there once."""

    __slots__ = ("data", "group", "tasks", "views", "mutations", "conditions")

    def __init__(self, data: bytes, group: int, first: Task) -> None:
        self.data, self.group, self.tasks = data, group, [first]
        self.views: dict[int, View] = {}
        self.mutations: list[Write] = []
        self.conditions: dict[bytes, None] = {}


class Batch(dict[bytes, Key]):
    def add(self, data: bytes, group: int, task: Task) -> None:
        if key := self.get(data):
            key.tasks.append(task)
        else:
            self[data] = Key(data, group, task)
