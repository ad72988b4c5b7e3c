"""Finds records that a source has delivered twice within one batch. See docs/ownership.md.

Offsets that go back do not prove that: a job may add its records key by key, or in one pass per state.
So a pass counts as a redelivery only if it repeats every record that it goes back over.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from ._errors import invalid
from .v1 import state_pb2 as pb

# A job may compute their values from the state or the clock.
_OVERWRITING = {pb.MUTATION_OP_VALUE_PUT, pb.MUTATION_OP_LIST_UPDATE, pb.MUTATION_OP_MAP_PUT,
                pb.MUTATION_OP_TIMER_SET, pb.MUTATION_OP_TIMER_DELETE}
_IDEMPOTENT = _OVERWRITING | {
    pb.MUTATION_OP_CLEAR, pb.MUTATION_OP_MAP_REMOVE, pb.MUTATION_OP_MAP_REMOVE_RANGE,
    pb.MUTATION_OP_LIST_KEEP_LAST, pb.MUTATION_OP_ADVANCE}
_ABSORBING_FUNCTIONS = {"min", "max", "first", "last", "bit-and", "bit-or", "distinct"}


@dataclass(eq=False)
class Pass:
    """A run of ascending offsets of one partition that began by going back."""

    seen: int  # the offset after the highest one before it
    next: int = 0  # the one after its own last


# The partition and offset that a mutation comes from, and its pass unless that is the first.
Record = tuple[str, int, Pass | None]


class _Effect(NamedTuple):
    exact: bytes
    loose: bytes  # without what a job computes from the state or the clock
    accumulates: bool  # applying it twice differs from applying it once


def _effect(encoded: bytes, function_of: Callable[[int], str]) -> _Effect:
    mutation = pb.Mutation.FromString(encoded)
    if mutation.op == pb.MUTATION_OP_JOIN:
        mutation.ClearField("value")  # a random ticket
    exact = mutation.SerializeToString()
    if mutation.op in _OVERWRITING:
        mutation.value, mutation.time_ms = b"", 0
        mutation.ClearField("elements")
        for entry in mutation.entries:
            entry.value, entry.null = b"", False
    absorbed = mutation.op == pb.MUTATION_OP_ADD and function_of(mutation.state) in _ABSORBING_FUNCTIONS
    return _Effect(exact, mutation.SerializeToString(), not absorbed and mutation.op not in _IDEMPOTENT)


def repeats(records: Iterable[tuple[int, Record]], mutations: list[bytes],
            function_of: Callable[[int], str]) -> set[int]:
    """Return the ordinals of redelivered records that are safe to leave out, and refuse other ones.

    It is safe if a job that gave the mutations twice on purpose gets the same result.
    """
    passes: dict[tuple[str, Pass | None], dict[int, list[int]]] = {}  # the ordinals of each offset
    for ordinal, (partition, offset, run) in records:
        passes.setdefault((partition, run), {}).setdefault(offset, []).append(ordinal)
    exact: set[object] = set()
    loose: set[object] = set()
    left_out: set[int] = set()
    for (partition, run), offsets in passes.items():
        again: list[int] = []
        repeated, same, accumulates = True, True, False
        for offset, ordinals in offsets.items():
            exactly, loosely, adding = zip(*(_effect(mutations[n], function_of) for n in ordinals))
            if run and offset < run.seen:
                again += ordinals
                repeated &= (partition, offset, loosely) in loose
                same &= (partition, offset, exactly) in exact
                accumulates |= any(adding)
            exact.add((partition, offset, exactly))
            loose.add((partition, offset, loosely))
        if not (run and again and repeated):
            continue
        if same and not accumulates:
            left_out.update(again)
        elif accumulates or run.next > run.seen:
            error = invalid(f"partition {partition[:100]!r} goes back to {min(offsets)} and repeats records "
                            "of the same batch; leave out what the source delivers twice, or give all "
                            "mutations of a record in consecutive calls, and call reload before you read "
                            "again", "offset")
            error.ordinal = again[0]
            raise error
    return left_out
