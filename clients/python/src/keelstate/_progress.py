"""An owner's bookkeeping: where its key groups are if all of its batches so far are applied.

It does no I/O. docs/ownership.md has the rules.
"""

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from ._errors import Error, invalid
from ._parts import MAX_MUTATIONS, Content
from ._positions import NOTHING, Entries, Entry, Position, after, check_size
from ._repeats import Pass, Record, repeats
from ._survey import Scopes, Survey
from ._wire import VARINT
from .v1 import jobs_pb2
from .v1 import state_pb2 as pb

# How often key groups without records get the newest offsets. It bounds what a restart reads again.
_IDLE_SECONDS = 1.0
_IDLE_PER_BATCH = 1024
_FOLLOWS = VARINT[pb.Mutation.FOLLOWS_FIELD_NUMBER << 3]
_POSITION = VARINT[pb.Mutation.POSITION_FIELD_NUMBER << 3]


class Place(NamedTuple):
    step: int
    position: Position


@dataclass
class Source:
    """What a batch of an owner says about the job's source."""

    records: list[Record | None] = field(default_factory=list)  # of each mutation, up to the last with one
    first: dict[str, int] = field(default_factory=dict)  # the lowest offset of each partition
    next: dict[str, int] = field(default_factory=dict)  # the one after the highest
    marks: Entries = field(default_factory=dict)  # the watermarks, and which partitions are idle
    passes: dict[str, Pass] = field(default_factory=dict)  # the newest of each partition that has gone back
    position: Position | None = None
    flush: bool = False

    def note(self, partition: str, offsets: list[int]) -> list[Record]:
        """Take in some records, in their order."""
        seen, run = self.next.get(partition, 0), self.passes.get(partition)
        records: list[Record] = []
        for offset in offsets:
            if offset + 1 < (run.next if run else seen):
                run = self.passes[partition] = Pass(seen)
            if run:
                run.next = offset + 1
            if offset >= seen:
                seen = offset + 1
            records.append((partition, offset, run))
        self.first[partition] = min(min(offsets), self.first.get(partition, seen))
        self.next[partition] = seen
        if partition in self.marks:
            self.mark(partition)
        return records

    def mark(self, partition: str, watermark: int = 0, idle: bool = False) -> None:
        self.marks[partition] = Entry(0, max(watermark, self.marks.get(partition, NOTHING).watermark), idle)

    @property
    def reads(self) -> bool:
        """Say whether the batch says anything about a partition."""
        return bool(self.next or self.marks)

    def skipped(self, sent: list[int]) -> int:
        """Count the records that have a mutation whose ordinal is not sent."""
        left_out = set(range(len(self.records))).difference(sent)
        return len({record[:2] for ordinal in left_out if (record := self.records[ordinal])})


@dataclass
class Move:
    """What a batch with a position has changed, so that it can be undone."""

    read: Entries
    idle: tuple[int, float]
    places: dict[int, Place]


class Progress:
    def __init__(self, groups: range, places: dict[int, Place]) -> None:
        self.groups, self.places = groups, places
        self.read: Entries = {}  # the offsets and watermarks of all batches
        parsed = []
        for position in {place.position for place in places.values()}:
            with suppress(Error):  # the job may keep positions of its own
                parsed.append(position.entries)
        self.scopes = Scopes(parsed)
        self._idle = groups.start, time.monotonic() + _IDLE_SECONDS  # the next key group to advance, and when

    def offset(self, partition: str) -> int:
        lowest = min((place.position.entries.get(partition, NOTHING).next
                      for group, place in self.places.items() if self.scopes.admits(partition, group)),
                     default=0)
        return max(lowest, self.read.get(partition, NOTHING).next)

    def has(self, group: int, partition: str, offset: int) -> bool:
        self._check_scope(partition, group)
        stored = self.places[group].position.entries
        return offset < max(stored.get(partition, NOTHING).next, self.read.get(partition, NOTHING).next)

    def survey(self) -> Survey:
        distinct = {(place.position, self.scopes.zone(group)): group for group, place in self.places.items()}
        return Survey(self.scopes, {group: after(position.entries, self.read, group)
                                    for (position, _), group in distinct.items()})

    def plan(self, content: Content, source: Source, claim: jobs_pb2.Ownership,
             function_of: Callable[[int], str]) -> tuple[Content, Move | None, int]:
        """Return what to send under the claim, its move, and how many records are skipped.

        It is taken as applied. If this raises, nothing changes.
        """
        self._check(content, source)
        target = source.position
        if source.reads or source.flush and self.read:
            target = Position.of(self._read_with(source), own=True)
        mutations, groups = list(content.mutations), list(content.groups)
        ordinals = self._unapplied(groups, source.records)
        if source.passes:
            records = [(n, record) for n in ordinals if n < len(source.records)
                       and (record := source.records[n]) and record[0] in source.passes]
            repeated = repeats(records, mutations, function_of)
            ordinals = [n for n in ordinals if n not in repeated]
        skipped = source.skipped(ordinals) if len(ordinals) < len(groups) else 0
        touched, idle = {groups[ordinal] for ordinal in ordinals}, self._idle
        successor = self._successors(target)
        if target and target.own and not content.indivisible:
            along, idle = self._idle_groups(successor, touched, MAX_MUTATIONS - len(mutations))
            ordinals += range(len(mutations), len(mutations) + len(along))
            mutations += [advance(claim.job, group).SerializeToString() for group in along]
            groups += along
            touched.update(along)
        before = {group: self.places[group] for group in touched}
        moved = {group: successor(group) for group in touched} if target else {}
        index = {position: number for number, position in enumerate(dict.fromkeys(moved.values()))}
        claim.positions.extend(position.data for position in index)
        suffix = {g: _FOLLOWS + VARINT[step] + (_POSITION + VARINT[index[moved[g]]] if target else b"")
                  for g, (step, _) in before.items()}
        for ordinal in ordinals:
            mutations[ordinal] += suffix[groups[ordinal]]
        common = content.common + pb.WriteRequest(ownership=claim).SerializeToString()
        guarded = content.condition_groups if ordinals else []  # a replayed batch needs no request
        sent = Content(mutations, groups, common, content.indivisible, guarded, ordinals)
        if target is None:
            return sent, None, skipped
        move, self._idle = Move(self.read, self._idle, before), idle
        if target.own:
            self.read = target.entries
        self.places.update((group, Place(claim.step, position)) for group, position in moved.items())
        return sent, move, skipped

    def undo(self, move: Move) -> None:
        self.read, self._idle = move.read, move.idle
        self.places.update(move.places)

    def _read_with(self, source: Source) -> Entries:
        read = dict(self.read)
        for name in source.next.keys() | source.marks.keys():
            old, mark = read.get(name, NOTHING), source.marks.get(name, NOTHING)
            read[name] = Entry(source.next.get(name, old.next), max(old.watermark, mark.watermark), mark.idle,
                               self.scopes.by_name.get(name))
        return read

    def _successors(self, target: Position | None) -> Callable[[int], Position]:
        """Return a function for the position that a key group has after a batch."""
        known: dict[tuple[Position, int], Position] = {}
        shared, divided = {target.data: target} if target else {}, self.scopes.divided

        def successor(group: int) -> Position:
            old = self.places[group].position
            if (zoned := (old, self.scopes.zone(group) if divided else 0)) not in known:
                new = target or old
                if new.own and (divided or not old.own):  # a former owner may have read further
                    new = Position.of(after(old.entries, new.entries, group))
                check_size(new.data)
                known[zoned] = shared.setdefault(new.data, new)
            return known[zoned]

        return successor

    def _check_scope(self, partition: str, group: int, ordinal: int | None = None) -> None:
        if not self.scopes.admits(partition, group):
            error = invalid(f"it is in key group {group}, and partition {partition[:100]!r} was declared for "
                            f"{self.scopes.by_name[partition]}; declare all key groups that it has records "
                            "for, and read it again from Owner.offset", "key")
            error.ordinal = ordinal
            raise error

    def _check(self, content: Content, source: Source) -> None:
        if source.position and (source.reads or self.read):
            raise invalid("the owner keeps offsets; use either record or set_position in a job", "position")
        for partition, first in source.first.items():
            if first + 1 == (end := self.read.get(partition, NOTHING).next):
                raise invalid(f"partition {partition[:100]!r} goes back to {first}, the last record of an "
                              "earlier batch; put all mutations of a record in one batch", "offset")
            if first < end:
                raise invalid(f"partition {partition[:100]!r} goes back from {end - 1} to "
                              f"{first}; put all mutations of a record in one batch, and call reload before "
                              "you read again", "offset")
        if not self.places.keys() >= set(content.groups):
            ordinal, group = next(pair for pair in enumerate(content.groups) if pair[1] not in self.places)
            error = not_owned(group, self.groups)
            error.ordinal = ordinal
            raise error
        for ordinal, record in enumerate(source.records if self.scopes.divided else ()):
            if record:
                self._check_scope(record[0], content.groups[ordinal], ordinal)

    def _unapplied(self, groups: list[int], records: list[Record | None]) -> list[int]:
        """Return the ordinals of the mutations whose key groups do not have their records yet."""
        ahead = {group: position.entries for group in set(groups[:len(records)])
                 if not (position := self.places[group].position).own and position.data}
        if not ahead:
            return list(range(len(groups)))
        return [ordinal for ordinal, (group, record) in enumerate(zip(groups, records))
                if record is None or group not in ahead
                or record[1] >= ahead[group].get(record[0], NOTHING).next
                ] + list(range(len(records), len(groups)))

    def _idle_groups(self, successor: Callable[[int], Position], touched: set[int],
                     room: int) -> tuple[list[int], tuple[int, float]]:
        """Return the key groups that a batch takes along, and where and when to continue."""
        (start, due), now = self._idle, time.monotonic()
        along: list[int] = []
        if now < due:
            return along, self._idle
        for group in range(start, self.groups.stop):
            if len(along) >= min(room, _IDLE_PER_BATCH):
                return along, (group, due)
            if group not in touched and self.places[group].position.data != successor(group).data:
                along.append(group)
        return along, (self.groups.start, now + _IDLE_SECONDS)


def not_owned(group: int, owned: range) -> Error:
    return invalid(f"it is in key group {group}, and the worker owns {owned}; "
                   "use only the keys for which Owner.owns is true", "key")


def advance(job: int, group: int) -> pb.Mutation:
    return pb.Mutation(op=pb.MUTATION_OP_ADVANCE, state=job, key_group=group)
