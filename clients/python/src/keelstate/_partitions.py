"""Declaring, forgetting and resetting the partitions of a job's source. See docs/ownership.md."""

import reprlib
from collections.abc import Callable, Collection, Mapping
from typing import Any

from ._batch import BatchCore
from ._errors import invalid
from ._groups import checked_groups
from ._owner import OwnerCore, check_offset, check_partition
from ._positions import MAX_GROUPS, NOTHING, Entry, Position, after, check_size
from ._progress import Place, Progress, advance

# Takes a partition, its entry and the key group. It runs under the owner's lock. NOTHING removes the entry.
_Change = Callable[[str, Entry, int], Entry]


async def declare_partitions(owner: OwnerCore[Any], partitions: Mapping[str, range | None]) -> None:
    if not isinstance(partitions, Mapping):
        raise invalid(f"use a dict from names to key groups or None, not {reprlib.repr(partitions)}",
                      "partitions")
    scopes = {}
    for name, given in partitions.items():
        groups = await checked_groups(owner._api, given)
        scopes[name] = range(MAX_GROUPS) if len(groups) == owner._count else groups

    def change(name: str, entry: Entry, group: int) -> Entry:
        return entry._replace(scope=scopes[name]) if entry != NOTHING or group in scopes[name] else entry

    await _edit(owner, scopes, change, declares=scopes)


async def forget_partitions(owner: OwnerCore[Any], partitions: Collection[str]) -> None:
    await _edit(owner, partitions, lambda name, entry, group: NOTHING, forgets=True)


async def reset_partition(owner: OwnerCore[Any], partition: str, offset: int) -> None:
    def change(name: str, entry: Entry, group: int) -> Entry:
        if (scopes := owner._progress.scopes).admits(name, group):
            return Entry(offset, scope=scopes.by_name.get(name))
        return Entry(min(entry.next, offset), scope=entry.scope)

    check_offset(offset)
    await _edit(owner, [partition], change)


async def _edit(owner: OwnerCore[Any], names: Collection[str], change: _Change,
                declares: Mapping[str, range] | None = None, forgets: bool = False) -> None:
    """Flush with a change. This keeps the turn, so no batch is planned on what may not be stored."""
    for name in names:
        check_partition(name)
    if not names:
        return
    async with owner._turns.take(owner._api.connection.deadline(), "an earlier batch of the owner"):
        if declares:
            await owner._require_version_5("declaring a partition")
        with owner._lock:
            owner._check_usable()
            step, before = owner._step + 1, owner._progress
            edited = _edited(before, names, change, step)
            kept = {name: scope for name, scope in before.scopes.by_name.items()
                    if not (forgets and name in names)}
            edited.scopes.keep({**kept, **(declares or {})})
            for name in before.scopes.by_name.keys() & names if declares else ():
                if (start := before.offset(name)) < (end := edited.offset(name)):
                    raise invalid(f"they leave out key groups that lack the offsets {start} to {end - 1} of "
                                  f"partition {name[:100]!r}; read those first", "key_groups")
            owner._step, owner._latest = step, None
        try:
            await _store(owner, before, edited, step)
            with owner._lock:
                owner._check_usable()
                owner._stored(edited, step)
        except BaseException as e:
            with owner._lock:
                owner._loaded = Progress(owner.key_groups, {})  # stored offsets may have gone back
                raise owner._fail(e, lost=True)


def _edited(before: Progress, names: Collection[str], change: _Change, step: int) -> Progress:
    places = {}
    shared: dict[frozenset[tuple[str, Entry]], Position] = {}
    for group, place in before.places.items():
        entries = after(place.position.entries, before.read, group)
        for name in names:
            if (entry := change(name, entries.pop(name, NOTHING), group)) != NOTHING:
                entries[name] = entry
        if (content := frozenset(entries.items())) not in shared:
            shared[content] = Position.of(entries)
            check_size(shared[content].data)
        places[group] = Place(step, shared[content])
    edited = Progress(before.groups, places)
    edited.read = {name: entry for name, entry in before.read.items() if name not in names}
    return edited


async def _store(owner: OwnerCore[Any], before: Progress, edited: Progress, step: int) -> None:
    for groups in owner._slices():
        batch = BatchCore(owner._api)
        index: dict[bytes, int] = {}
        for group in groups:
            mutation = advance(owner._job._id, group)
            mutation.follows = before.places[group].step
            mutation.position = index.setdefault(edited.places[group].position.data, len(index))
            batch.add(mutation)
        batch._common.ownership.CopyFrom(owner._claim(step))
        batch._common.ownership.positions.extend(index)
        await batch._commit()
