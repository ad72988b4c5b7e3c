"""Encoded mutations and queries, with the hashes of their keys. Handles make them for batches."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .v1 import state_pb2 as pb


@dataclass(frozen=True, repr=False)
class Mutations:
    """The mutations of a *_many_op method, for Batch.add. They may be used in several batches."""

    _encoded: list[bytes]
    _hashes: list[int]

    def __len__(self) -> int:
        return len(self._encoded)


def by_row(columns: Sequence[Mutations]) -> Mutations:
    """Return the first mutation of each, then the second of each, and so on. They are equally long."""
    encoded, hashes = [b""] * sum(map(len, columns)), [0] * sum(map(len, columns))
    for at, column in enumerate(columns):
        encoded[at::len(columns)], hashes[at::len(columns)] = column._encoded, column._hashes
    return Mutations(encoded, hashes)


@dataclass(frozen=True, repr=False)
class Query[T]:
    """What a get_op or a similar method reads, for ReadBatch.add. It may be used in several batches."""

    _encoded: list[bytes]
    _hashes: list[int]
    _decode: Callable[[list[pb.Answer]], T]
