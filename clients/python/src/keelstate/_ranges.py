"""Parts of a map, and the ends of a list. See docs/ranges.md."""

import reprlib
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from ._api import Api
from ._codecs import Codec, TupleCodec, tuple_of
from ._errors import Error, invalid
from ._intercept import interceptor
from ._scan import scan
from .v1 import state_pb2 as pb


_MAX_BOUND_BYTES = 32 << 10
_LARGEST_PAGE = 10_000
_MAX_TRIM = 100_000


@dataclass(frozen=True, kw_only=True)
class Bounds[U]:
    """Selects the user keys of a map that meet all of its fields, in the order of their type.

    `start` and `through` are included, and `after` and `before` are not. A `prefix` is of a string, of
    bytes, or a shorter tuple.
    """

    start: U | None = None
    after: U | None = None
    before: U | None = None
    through: U | None = None
    prefix: U | None = None

    def __post_init__(self) -> None:
        for one, other in ("start", "after"), ("before", "through"):
            if getattr(self, one) is not None and getattr(self, other) is not None:
                raise invalid(f"give {one} or {other}, not both", "bounds")


def key_range[U](bounds: Bounds[U], user_keys: Codec[U]) -> pb.KeyRange:
    if not isinstance(bounds, Bounds):
        raise invalid(f"write them like keelstate.Bounds(start=1), not {reprlib.repr(bounds)}", "bounds")
    low = bounds.start if bounds.after is None else bounds.after
    high = bounds.before if bounds.through is None else bounds.through
    lower = b"" if low is None else user_keys.encode(low)
    upper = None if high is None else user_keys.encode(high)
    prefix = b"" if bounds.prefix is None else _prefix(bounds.prefix, user_keys)
    if upper is not None and lower > upper:
        raise invalid("the lower one is above the upper one; swap them, also for a read in reverse", "bounds")
    if (size := max(len(lower), len(upper or b""), len(prefix))) > _MAX_BOUND_BYTES:
        raise Error("too_large", f"one has {size} bytes; a user key has at most {_MAX_BOUND_BYTES}", "bounds")
    if upper is not None and bounds.through is not None:
        upper += b"\0"
    if bounds.after is not None and lower != upper:  # else it is empty already
        lower += b"\0"
    return pb.KeyRange(lower=lower, upper=upper, prefix=prefix)


def _prefix(prefix: Any, user_keys: Codec[Any]) -> bytes:
    if isinstance(user_keys, TupleCodec) and isinstance(prefix, tuple):
        return tuple_of(*user_keys.fields[:len(prefix)]).encode(prefix) if prefix else b""
    if user_keys.type_name not in ("string", "bytes") and not user_keys.type_name.startswith("tuple"):
        raise invalid(f"user keys of type {user_keys.type_name} have none; use the other bounds", "prefix")
    return user_keys.encode(prefix)


def check_limit(limit: int | None) -> None:
    if limit is not None and (type(limit) is not int or not 0 <= limit < 1 << 63):
        raise invalid(f"use a number of items from 0, or None for all, not {limit!r}", "limit")


def checked_count(count: int, trim: bool = False) -> int:
    most = _MAX_TRIM if trim else (1 << 63) - 1
    if type(count) is not int or not 0 <= count <= most:
        raise invalid(f"it is {count!r}; use 0 to {most} elements", "count")
    return count


def _entries(answer: pb.Answer) -> list[pb.MapEntry]:
    return [*answer.entries, *(pb.MapEntry(value=element) for element in answer.elements)]


async def read_range(api: Api, query: pb.Query,
                     limit: int | None) -> AsyncGenerator[Sequence[pb.MapEntry]]:
    """Read one page, or scan if the range has more, so that all is of one instant.

    A list's elements come as entries without a user key.
    """
    if limit == 0:
        return
    query.limit = min(limit or _LARGEST_PAGE, _LARGEST_PAGE)
    if call := interceptor(api):
        for answer in call.pages(query):
            yield (page := _entries(answer)[:limit])
            if limit is not None and not (limit := limit - len(page)):
                break
        return
    (answer,), _ = await api.ask_together(query, deadline=api.connection.deadline())
    page = _entries(answer)
    if not answer.next or len(page) == limit:
        yield page
        return
    group = (await api.hashes([(query.state, query.key)]))[0] % await api.key_groups()
    request = pb.ScanRequest(
        state=query.state, filter_key=True, key=query.key, filter_namespace=True, reverse=query.reverse,
        namespace=query.namespace if query.HasField("namespace") else None, limit=limit,
        key_range=query.key_range if query.HasField("key_range") else None)
    async with aclosing(api.waiter.iterate(scan(api.router, request, group, group + 1))) as pages:
        async for items in pages:
            yield [item.entry for item in items]
