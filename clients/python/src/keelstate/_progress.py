"""An owner's bookkeeping: where its key groups are if all of its batches so far are applied.

It does no I/O. docs/ownership.md has the rules.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from ._errors import Error, invalid
from ._parts import MAX_MUTATIONS, Content
from ._positions import Offsets, Position, check_size, merged
from ._repeats import Pass, Record, repeats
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
    first: Offsets = field(default_factory=dict)  # the lowest offset of each partition
    next: Offsets = field(default_factory=dict)  # the one after the highest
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
        return records

    def skipped(self, sent: list[int]) -> int:
        """Count the records that have a mutation whose ordinal is not sent."""
        left_out = set(range(len(self.records))).difference(sent)
        return len({record[:2] for ordinal in left_out if (record := self.records[ordinal])})


@dataclass
class Move:
    """What a batch with a position has changed, so that it can be undone."""

    read: Offsets
    idle: tuple[int, float]
    places: dict[int, Place]


class Progress:
    def __init__(self, groups: range, places: dict[int, Place]) -> None:
        self.groups, self.places = groups, places
        self.read: Offsets = {}  # after the records of all batches
        self._idle = groups.start, time.monotonic() + _IDLE_SECONDS  # the next key group to advance, and when

    def offset(self, partition: str) -> int:
        lowest = min(place.position.offsets.get(partition, 0) for place in self.places.values())
        return max(lowest, self.read.get(partition, 0))

    def has(self, group: int, partition: str, offset: int) -> bool:
        stored = self.places[group].position.offsets
        return offset < max(stored.get(partition, 0), self.read.get(partition, 0))

    def plan(self, content: Content, source: Source, claim: jobs_pb2.Ownership,
             function_of: Callable[[int], str]) -> tuple[Content, Move | None, int]:
        """Return what to send under the claim, its move, and how many records are skipped.

        It is taken as applied. If this raises, nothing changes.
        """
        self._check(content, source)
        target = source.position
        if source.next or source.flush and self.read:
            target = Position.of(merged(self.read, source.next), own=True)
        mutations, groups = list(content.mutations), list(content.groups)
        ordinals = self._unapplied(groups, source.records)
        if source.passes:
            records = [(n, record) for n in ordinals if n < len(source.records)
                       and (record := source.records[n]) and record[0] in source.passes]
            repeated = repeats(records, mutations, function_of)
            ordinals = [n for n in ordinals if n not in repeated]
        skipped = source.skipped(ordinals) if len(ordinals) < len(groups) else 0
        touched, idle = {groups[ordinal] for ordinal in ordinals}, self._idle
        if target and target.own and not content.indivisible:
            along, idle = self._idle_groups(target, touched, MAX_MUTATIONS - len(mutations))
            ordinals += range(len(mutations), len(mutations) + len(along))
            mutations += [advance(claim.job, group).SerializeToString() for group in along]
            groups += along
            touched.update(along)
        before = {group: self.places[group] for group in touched}
        olds = {place.position for place in before.values()}
        after = {old: _following(old, target) for old in olds} if target else {}
        index = {position: number for number, position in enumerate(dict.fromkeys(after.values()))}
        claim.positions.extend(position.data for position in index)
        suffix = {group: _FOLLOWS + VARINT[step] + (_POSITION + VARINT[index[after[old]]] if target else b"")
                  for group, (step, old) in before.items()}
        for ordinal in ordinals:
            mutations[ordinal] += suffix[groups[ordinal]]
        common = content.common + pb.WriteRequest(ownership=claim).SerializeToString()
        guarded = content.condition_groups if ordinals else []  # a replayed batch needs no request
        sent = Content(mutations, groups, common, content.indivisible, guarded, ordinals)
        if target is None:
            return sent, None, skipped
        move, self._idle = Move(self.read, self._idle, before), idle
        if target.own:
            self.read = target.offsets
        self.places.update((group, Place(claim.step, after[old])) for group, (_, old) in before.items())
        return sent, move, skipped

    def undo(self, move: Move) -> None:
        self.read, self._idle = move.read, move.idle
        self.places.update(move.places)

    def _check(self, content: Content, source: Source) -> None:
        if source.position and (source.next or self.read):
            raise invalid("the owner keeps offsets; use either record or set_position in a job", "position")
        for partition, first in source.first.items():
            if first + 1 == self.read.get(partition, 0):
                raise invalid(f"partition {partition[:100]!r} goes back to {first}, the last record of an "
                              "earlier batch; put all mutations of a record in one batch", "offset")
            if first < self.read.get(partition, 0):
                raise invalid(f"partition {partition[:100]!r} goes back from {self.read[partition] - 1} to "
                              f"{first}; put all mutations of a record in one batch, and call reload before "
                              "you read again", "offset")
        if not self.places.keys() >= set(content.groups):
            ordinal, group = next(pair for pair in enumerate(content.groups) if pair[1] not in self.places)
            error = not_owned(group, self.groups)
            error.ordinal = ordinal
            raise error

    def _unapplied(self, groups: list[int], records: list[Record | None]) -> list[int]:
        """Return the ordinals of the mutations whose key groups do not have their records yet."""
        ahead = {group: position.offsets for group in set(groups[:len(records)])
                 if not (position := self.places[group].position).own and position.data}
        if not ahead:
            return list(range(len(groups)))
        return [ordinal for ordinal, (group, record) in enumerate(zip(groups, records))
                if record is None or group not in ahead or record[1] >= ahead[group].get(record[0], 0)
                ] + list(range(len(records), len(groups)))

    def _idle_groups(self, target: Position, touched: set[int],
                     room: int) -> tuple[list[int], tuple[int, float]]:
        """Return the key groups that a batch takes along, and where and when to continue."""
        (start, due), now = self._idle, time.monotonic()
        along: list[int] = []
        if now < due:
            return along, self._idle
        for group in range(start, self.groups.stop):
            if len(along) >= min(room, _IDLE_PER_BATCH):
                return along, (group, due)
            if group not in touched and not self.places[group].position.covers(target):
                along.append(group)
        return along, (self.groups.start, now + _IDLE_SECONDS)


def not_owned(group: int, owned: range) -> Error:
    return invalid(f"it is in key group {group}, and the worker owns {owned}; "
                   "use only the keys for which Owner.owns is true", "key")


def advance(job: int, group: int) -> pb.Mutation:
    return pb.Mutation(op=pb.MUTATION_OP_ADVANCE, state=job, key_group=group)


def _following(old: Position, target: Position) -> Position:
    """Return the position that a key group has after a batch. A former owner may have read further."""
    if target.own and not old.own and not target.covers(old):
        target = Position.of(merged(old.offsets, target.offsets))
    check_size(target.data)
    return target
