"""Encoded mutations and queries, with the hashes of their keys. Handles make them for batches."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from .v1 import state_pb2 as pb

T = TypeVar("T")


@dataclass(frozen=True, repr=False)
class Mutations:
    """The mutations of a *_many_op method, for Batch.add. They may be used in several batches."""

    _encoded: list[bytes]
    _hashes: list[int]

    def __len__(self) -> int:
        return len(self._encoded)


@dataclass(frozen=True, repr=False)
class Query(Generic[T]):
    """What a get_op or a similar method reads, for ReadBatch.add. It may be used in several batches."""

    _encoded: list[bytes]
    _hashes: list[int]
    _decode: Callable[[list[pb.Answer]], T]
