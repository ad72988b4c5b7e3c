"""What a change feed yields. See docs/change-feed.md."""

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from ._codecs import Codec
from ._cursor import Cursor, Phase
from ._errors import Error
from ._feedreader import FeedOutage, FeedReader
from ._times import time_of
from ._undecodable import shown, undecodable
from .v1 import jobs_pb2


Start = Literal["now", "oldest", "content"]
Op = Literal["reset", "set", "clear", "append", "put", "remove", "remove-range", "drop-first", "keep-last"]
# By the API's numbers. The client makes a reset, with number 0.
_OPS: dict[int, Op] = {0: "reset", 1: "set", 2: "clear", 3: "append", 4: "put", 5: "remove",
                       6: "remove-range", 7: "drop-first", 8: "keep-last"}


@dataclass(frozen=True)
class Undecodable:
    """A change as it is stored, and why it does not fit the reader's codecs."""

    key: bytes
    user_key: bytes
    value: bytes
    error: Error


@dataclass(frozen=True)
class Change[K, U, V]:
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
    undecodable: Undecodable | None = None  # only with keep_undecodable; what does not fit is None

    def removes(self, user_key: U) -> bool:
        """Say whether this is a "remove-range" that holds a user key."""
        if self.lower is None or self._user_keys is None:
            return False
        encoded = self._user_keys.encode(user_key)
        return self.lower <= encoded and (self.upper is None or encoded < self.upper)


@dataclass(frozen=True)
class FeedPage[K, U, V]:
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

    @property
    def partial(self) -> bool:
        """Say whether the cursor is within the content of a large key group, which starts over on resuming.

        A reader that chooses when to stop should wait for a page without it.
        """
        return any(run.phase == Phase.PARTIAL for run in self._cursor.runs)


def _change[K, U, V](wire: jobs_pb2.Change, keys: Codec[K], user_keys: Codec[U] | None,
                     values: Codec[V], keep: bool) -> Change[K, U, V]:
    if (op := _OPS.get(wire.op)) is None:
        raise Error("unsupported", "the feed has a change that this client does not know; upgrade it")
    if op == "reset":
        return Change(op, wire.key_group)
    has: dict[str, Any] = {}
    namespace = wire.namespace if wire.HasField("namespace") else None
    entry_keys = user_keys if op in ("put", "remove") else None
    try:
        has["key"] = keys.decode(wire.key)
        if entry_keys:
            has["user_key"] = entry_keys.decode(wire.user_key)
        if op in ("set", "append", "put") and not wire.null:
            has["value"] = values.decode(wire.value)
    except Exception as e:  # a codec of the user may raise anything
        error = undecodable(
            e, shown(keys, wire.key), namespace, entry_keys and shown(entry_keys, wire.user_key),
            wire.key_group, "use a codec that fits" + ("" if keep else ", or watch with keep_undecodable"))
        if not keep:
            raise error
        has["undecodable"] = Undecodable(wire.key, wire.user_key, wire.value, error)
    if op == "remove-range":
        has.update(lower=wire.user_key, upper=wire.upper if wire.HasField("upper") else None,
                   _user_keys=user_keys)
    elif op in ("drop-first", "keep-last"):
        has.update(count=wire.count)
    return Change(op, wire.key_group, wire.sequence, namespace=namespace, null=wire.null,
                  expires=time_of(wire.expires_ms) if wire.HasField("expires_ms") else None,
                  time=time_of(wire.time_ms) if wire.time_ms else None, **has)


async def watch[K, U, V](reader: FeedReader, keys: Codec[K], user_keys: Codec[U] | None,
                         values: Codec[V], keep: bool) -> AsyncGenerator[Iterable[FeedPage[K, U, V]]]:
    async with aclosing(reader.pages()) as pages:
        async for changes, caught_up, cursor, outages in pages:
            decoded = [_change(wire, keys, user_keys, values, keep) for wire in changes]
            yield [FeedPage(decoded, caught_up, cursor, outages)]
