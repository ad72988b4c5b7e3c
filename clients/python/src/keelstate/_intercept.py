"""Within the function of a consumer, the handles read and write through its Call. See docs/kafka.md."""

from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import TYPE_CHECKING, NoReturn, Protocol

from .v1 import state_pb2 as pb

if TYPE_CHECKING:
    from ._api import Api

NO_CONDITIONS = ("a consumer's function writes without a condition or an Owner; read the state and decide, "
                 "because what it has read is checked when its writes are stored")
NO_JOINS = "a consumer's function cannot use a join; keep each side in a list or map under the record's key"


class Call(Protocol):
    """The run of a user's function."""

    def takes(self, api: Api) -> bool:
        """Say whether a client is of the consumer's cluster. Refuse one that is, but cannot take part."""

    def get(self, state: int, key_type: str, key: bytes, namespace: pb.Namespace | None) -> bytes | None:
        """Return a value or the result of a fold. It is a faster `read` for the most common query."""

    def read(self, queries: list[bytes], hashes: list[int]) -> list[pb.Answer]:
        """Answer encoded queries, given the hashes of their keys."""

    def pages(self, query: pb.Query) -> Iterator[pb.Answer]:
        """Yield the pages of a list or map. They lack the writes that are made meanwhile."""

    def put(self, state: int, key: bytes, namespace: pb.Namespace | None, value: bytes) -> None:
        """Set a value. It is a faster `write` for the most common mutation."""

    def write(self, mutation: pb.Mutation) -> None:
        """It keeps the mutation, and may change it."""

    def refuse(self, remedy: str) -> NoReturn:
        """Raise an InvalidArgument, with which the function fails even if it catches that."""


current: ContextVar[Call | None] = ContextVar("keelstate_function", default=None)
watchers: list[Callable[[bytes], None]] = []  # one for each consumer that runs


def interceptor(api: Api) -> Call | None:
    """Return None outside a function, and for a client of another cluster."""
    call = current.get()
    return call if call is not None and call.takes(api) else None


def refuse_in_function(api: Api, remedy: str) -> None:
    if call := interceptor(api):
        call.refuse(remedy)


def announce_writes(keys: Iterable[bytes]) -> None:
    """Tell the consumers of writes that none of their functions makes. Without one, `keys` is not read."""
    if watchers and current.get() is None:
        for key in keys:
            for watch in tuple(watchers):
                watch(key)
