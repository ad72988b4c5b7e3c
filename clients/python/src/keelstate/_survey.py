"""What the positions of several key groups say together. internal/state/owner has the same rules in Go."""

import bisect
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime

from ._positions import MAX_GROUPS, NOTHING, Entries, admits
from ._times import time_of


@dataclass(frozen=True)
class Partition:
    """How far some key groups of a job have all come in one partition of its source.

    Only its `key_groups` count: those that it was declared for, or else all. `offset` is the lowest that
    one of them lacks. `watermark` is None until each has one.
    """

    name: str
    key_groups: range
    offset: int
    watermark: datetime | None
    idle: bool


def watermark_time(stored: int) -> datetime | None:
    return time_of(stored - 1) if stored else None


class Scopes:
    """The key groups that partitions were declared for. Where positions disagree, a scope spans all."""

    def __init__(self, positions: Iterable[Entries]) -> None:
        self.by_name: dict[str, range] = {}
        for entries in positions:
            for name, entry in entries.items():
                if new := entry.scope:
                    old = self.by_name.get(name, new)
                    self.by_name[name] = range(min(old.start, new.start), max(old.stop, new.stop))
        self.keep({})

    def keep(self, others: Mapping[str, range]) -> None:
        """Add those of partitions that have none. An owner stores none that is outside its key groups."""
        self.by_name = {**others, **self.by_name}
        bounds = {bound for scope in self.by_name.values() for bound in (scope.start, scope.stop)}
        self._bounds = sorted(bounds - {0, MAX_GROUPS})
        self.divided = bool(self._bounds)

    def admits(self, partition: str, group: int) -> bool:
        return admits(self.by_name.get(partition), group)

    def zone(self, group: int) -> int:
        """Return a number that key groups share only if the same scopes admit them."""
        return bisect.bisect_right(self._bounds, group)


@dataclass
class Survey:
    scopes: Scopes
    groups: dict[int, Entries]  # one of the key groups that share a position and a zone is enough

    def partitions(self, count: int) -> list[Partition]:
        """Return what all key groups in the scope of each partition have reached, by name."""
        out = []
        for name in sorted({name for entries in self.groups.values() for name in entries}):
            scope = self.scopes.by_name.get(name, range(count))
            each = [has.get(name, NOTHING) for g, has in self.groups.items() if g in scope] or [NOTHING]
            out.append(Partition(name, range(scope.start, min(scope.stop, count)), min(e.next for e in each),
                                 watermark_time(min(e.watermark for e in each)), all(e.idle for e in each)))
        return out

    def has_watermarks(self) -> bool:
        return any(entry.watermark for entries in self.groups.values() for entry in entries.values())

    def watermark(self) -> int:
        """Return the event time that all key groups have reached, as an Entry has it."""
        furthest: dict[str, int] = {}
        active = set()
        for group, entries in self.groups.items():
            for name, entry in entries.items():
                furthest[name] = max(furthest.get(name, 0), entry.next)
                if not entry.idle and self.scopes.admits(name, group):
                    active.add(name)
        holding: list[int] = []
        resting = [0]
        for group, entries in self.groups.items():
            names = [name for name in furthest if self.scopes.admits(name, group)]
            own = {name: entries[name] for name in names if name in entries}
            # A partition is not idle for a key group that lacks records which another one has.
            behind = {name for name in names if entries.get(name, NOTHING).next < furthest[name]}
            busy = [entry.watermark for name, entry in own.items() if not entry.idle or name in behind]
            reached = min(busy) if busy else max((entry.watermark for entry in own.values()), default=0)
            # An idle worker may only be late in finding a partition.
            (resting if own and not behind and active.isdisjoint(names) else holding).append(reached)
        return min(holding, default=max(resting))
