"""What a change feed yields. See docs/change-feed.md."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Generic, Literal, TypeVar

from ._codecs import Codec
from ._cursor import Cursor
from ._errors import Error
from ._feedreader import FeedOutage, FeedReader
from ._times import time_of
from .v1 import jobs_pb2

K = TypeVar("K")
U = TypeVar("U")
V = TypeVar("V")

Start = Literal["now", "oldest", "content"]
Op = Literal["reset", "set", "clear", "append", "put", "remove", "remove-range", "drop-first", "keep-last"]
# By the API's numbers. The client makes a reset, with number 0.
_OPS: dict[int, Op] = {0: "reset", 1: "set", 2: "clear", 3: "append", 4: "put", 5: "remove",
                       6: "remove-range", 7: "drop-first", 8: "keep-last"}


@dataclass(frozen=True)
class Change(Generic[K, U, V]):
    """An event of a change feed. What its `op` does not have is None.

    A "reset" has no key. It says to discard all of `key_group`, whose content is sent again.
    """

    op: Op
    key_group: int
    sequence: int = 0  # the same for one request's changes in a key group, and higher for later ones
    key: K | None = None
    namespace: bytes | None = None
    user_key: U | None = None
    value: V | None = None
    null: bool = False  # a null map value, or a result that does not fit its type
    count: int | None = None
    lower: bytes | None = None  # the encoded bounds of a "remove-range"; the upper one is left out
    upper: bytes | None = None
    expires: datetime | None = None
    time: datetime | None = None  # by the shard's clock; the content has none
    _user_keys: Codec[U] | None = field(default=None, repr=False, compare=False)

    def removes(self, user_key: U) -> bool:
        """Say whether this is a "remove-range" that holds a user key."""
        if self.lower is None or self._user_keys is None:
            return False
        encoded = self._user_keys.encode(user_key)
        return self.lower <= encoded and (self.upper is None or encoded < self.upper)


@dataclass(frozen=True)
class FeedPage(Generic[K, U, V]):
    """Changes in order within each key group. An idle feed gives a page without any about once a second.

    `caught_up` says that each key group has been read to its end since the reader began, and since its last
    outage. `outages` has the key groups that cannot be read at present.
    """

    changes: list[Change[K, U, V]]
    caught_up: bool
    _cursor: Cursor = field(repr=False)
    outages: list[FeedOutage] = field(default_factory=list)

    @property
    def cursor(self) -> str:
        """It continues after this page. Store it together with the effects of the changes."""
        return str(self._cursor)


def _change(wire: jobs_pb2.Change, keys: Codec[K], user_keys: Codec[U] | None,
            values: Codec[V]) -> Change[K, U, V]:
    if (op := _OPS.get(wire.op)) is None:
        raise Error("unsupported", "the feed has a change that this client does not know; upgrade it")
    if op == "reset":
        return Change(op, wire.key_group)
    has: dict[str, Any] = {}
    if op in ("set", "append", "put") and not wire.null:
        has.update(value=values.decode(wire.value))
    if op in ("put", "remove") and user_keys:
        has.update(user_key=user_keys.decode(wire.user_key))
    elif op == "remove-range":
        has.update(lower=wire.user_key, upper=wire.upper if wire.HasField("upper") else None,
                   _user_keys=user_keys)
    elif op in ("drop-first", "keep-last"):
        has.update(count=wire.count)
    return Change(op, wire.key_group, wire.sequence, keys.decode(wire.key),
                  wire.namespace if wire.HasField("namespace") else None, null=wire.null,
                  expires=time_of(wire.expires_ms) if wire.HasField("expires_ms") else None,
                  time=time_of(wire.time_ms) if wire.time_ms else None, **has)


async def watch(reader: FeedReader, keys: Codec[K], user_keys: Codec[U] | None,
                values: Codec[V]) -> AsyncGenerator[Iterable[FeedPage[K, U, V]], None]:
    async with aclosing(reader.pages()) as pages:
        async for changes, caught_up, cursor, outages in pages:
            decoded = [_change(wire, keys, user_keys, values) for wire in changes]
            yield [FeedPage(decoded, caught_up, cursor, outages)]
