"""Handles of keyed state. Methods named *_op and if_* build the parts of Client.commit."""

import copy
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Generic, Self, TypeVar

from ._codecs import BYTES, STRING, Codec
from ._errors import Error, PreconditionFailed, invalid
from ._routed import Routed
from .v1 import state_pb2 as pb

K = TypeVar("K")  # key
U = TypeVar("U")  # user key of a map
V = TypeVar("V")  # value or element
R = TypeVar("R")  # result of a read

_EPOCH = datetime.fromtimestamp(0, timezone.utc)
_LARGEST_PAGE = {"limit": 10_000, "page_bytes": 4 << 20}


def event_time_ms(when: datetime) -> int:
    if not isinstance(when, datetime) or when.utcoffset() is None or when < _EPOCH:
        raise invalid("use a datetime with a time zone, from 1970", "event_time")
    return (when - _EPOCH) // timedelta(milliseconds=1)


def _namespace(name: str | bytes | None) -> pb.Namespace | None:
    if name is None:
        return None
    return pb.Namespace(value=STRING.encode(name) if isinstance(name, str) else BYTES.encode(name))


def _several(items: Iterable[V]) -> Iterable[V]:
    if isinstance(items, (str, bytes)):
        raise invalid("expected several items; put a single one in a list")
    return items


@dataclass(frozen=True)
class Item(Generic[R]):
    """A value and the version of its last write."""

    value: R
    version: int


class _State(Generic[K, V]):
    def __init__(self, api: Routed, state: int, keys: Codec[K], values: Codec[V]) -> None:
        self._api, self._id, self._keys, self._values = api, state, keys, values
        self._namespace: pb.Namespace | None = None
        self._event_time_ms: int | None = None

    def namespace(self, name: str | bytes | None) -> Self:
        """Return a handle for a namespace. None is the default one, which differs from ""."""
        handle = copy.copy(self)
        handle._namespace = _namespace(name)
        return handle

    def at(self, event_time: datetime) -> Self:
        """Return a handle whose writes have this event time."""
        handle = copy.copy(self)
        handle._event_time_ms = event_time_ms(event_time)
        return handle

    def clear(self, key: K) -> None:
        self._api.write(self.clear_op(key))

    def clear_op(self, key: K) -> pb.Mutation:
        return self._mutation(pb.MUTATION_OP_CLEAR, key)

    def if_absent(self, key: K) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_ABSENT, key)

    def if_present(self, key: K) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_PRESENT, key)

    def _cell(self, key: K) -> dict[str, Any]:
        return {"state": self._id, "key": self._keys.encode(key), "namespace": self._namespace}

    def _mutation(self, op: pb.MutationOp, key: K, **fields: Any) -> pb.Mutation:
        return pb.Mutation(op=op, event_time_ms=self._event_time_ms, **self._cell(key), **fields)

    def _condition(self, kind: pb.PreconditionKind, key: K, **fields: Any) -> pb.Precondition:
        return pb.Precondition(kind=kind, **self._cell(key), **fields)

    def _query(self, kind: pb.QueryKind, key: K, **fields: Any) -> pb.Query:
        return pb.Query(kind=kind, **self._cell(key), **fields)

    def _ask(self, kind: pb.QueryKind, key: K, **fields: Any) -> pb.Answer:
        return self._api.read_all([self._query(kind, key, **fields)])[0]


class _Single(_State[K, V], Generic[K, V, R]):
    """A state that reads as one result."""

    def __init__(self, api: Routed, state: int, keys: Codec[K], values: Codec[V], results: Codec[R]) -> None:
        super().__init__(api, state, keys, values)
        self._results = results

    def get(self, key: K) -> R | None:
        """Return the value, or None if there is none."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[K]) -> list[R | None]:
        """Read many keys. Each shard is read at its own instant, and large answers in parts."""
        answers = self._api.read_all([self._query(pb.QUERY_KIND_GET, key) for key in _several(keys)])
        return [self._results.decode(a.value) if a.found else None for a in answers]

    def load(self, key: K) -> Item[R] | None:
        """Return the value with its version, for if_version."""
        answer = self._ask(pb.QUERY_KIND_GET, key)
        return Item(self._results.decode(answer.value), answer.version) if answer.found else None

    def if_version(self, key: K, version: int) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_VERSION, key, version=version)


class _Appending(_State[K, V]):
    """A state that takes elements."""

    _ADD = pb.MUTATION_OP_ADD

    def add(self, key: K, *elements: V) -> None:
        self._api.write(self.add_op(key, *elements))

    def add_op(self, key: K, *elements: V) -> pb.Mutation:
        return self._mutation(self._ADD, key, elements=[self._values.encode(e) for e in elements])

    def merge_namespaces(self, key: K, *sources: str | bytes | None) -> None:
        """Move the content of the sources into this handle's namespace, atomically."""
        refs = [pb.NamespaceRef(namespace=_namespace(source)) for source in sources]
        self._api.write(self._mutation(pb.MUTATION_OP_MERGE_NAMESPACES, key, sources=refs))


class Value(_Single[K, V, V]):
    """One value per key."""

    def set(self, key: K, value: V) -> None:
        self._api.write(self.set_op(key, value))

    def set_op(self, key: K, value: V) -> pb.Mutation:
        return self._mutation(pb.MUTATION_OP_VALUE_PUT, key, value=self._values.encode(value))

    def if_equal(self, key: K, value: V) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_EQUAL, key, value=self._values.encode(value))

    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Set the value if it is `expected` (None: absent), and say whether it was."""
        condition = self.if_absent(key) if expected is None else self.if_equal(key, expected)
        try:
            self._api.write(self.set_op(key, value), conditions=[condition])
        except PreconditionFailed:
            return False
        return True


class Fold(_Single[K, V, R], _Appending[K, V]):
    """Reducing or Aggregating state: add elements, and get the function's result."""


class List(_Appending[K, V]):
    """A list per key."""

    _ADD = pb.MUTATION_OP_LIST_ADD

    def get(self, key: K) -> list[V]:
        """Return the whole list. An absent list is empty.

        A long list is read in pages, and may include elements that expire during the call.
        """
        deadline = self._api.connection.deadline()
        query = self._query(pb.QUERY_KIND_PAGE, key, **_LARGEST_PAGE)
        first = self._query(pb.QUERY_KIND_PAGE, key, limit=1)
        elements: list[V] = []
        incarnation = 0
        while True:
            result = self._api.read(query, first, deadline=deadline)
            page, head = result.answers
            if not head.next:  # at most one element is left
                return list(map(self._values.decode, head.elements))
            if query.cursor and result.token.incarnation != incarnation:
                elements, query.cursor = [], b""
                continue
            # Cursors grow along a list and with each write. If the list now starts behind all that
            # was read, that has expired or was replaced, and this page is the list's first.
            if head.next > query.cursor:
                elements = []
            elements.extend(map(self._values.decode, page.elements))
            if not page.next:
                return elements
            query.cursor, incarnation = page.next, result.token.incarnation

    def update(self, key: K, elements: Iterable[V]) -> None:
        """Replace the list."""
        self._api.write(self.update_op(key, elements))

    def update_op(self, key: K, elements: Iterable[V]) -> pb.Mutation:
        encoded = [self._values.encode(e) for e in _several(elements)]
        return self._mutation(pb.MUTATION_OP_LIST_UPDATE, key, elements=encoded)

    def is_empty(self, key: K) -> bool:
        return not self._ask(pb.QUERY_KIND_IS_EMPTY, key).found


class Map(_State[K, V], Generic[K, U, V]):
    """A map per key. The value None is an entry that is present and null."""

    def __init__(self, api: Routed, state: int, keys: Codec[K], user_keys: Codec[U],
                 values: Codec[V]) -> None:
        super().__init__(api, state, keys, values)
        self._user_keys = user_keys

    def get(self, key: K, user_key: U) -> V | None:
        item = self.load(key, user_key)
        return item.value if item else None

    def load(self, key: K, user_key: U) -> Item[V | None] | None:
        """Return the entry with its version, for if_entry_version."""
        answer = self._ask(pb.QUERY_KIND_GET, key, user_key=self._user_keys.encode(user_key))
        return Item(self._decode(answer), answer.version) if answer.found else None

    def contains(self, key: K, user_key: U) -> bool:
        return self._ask(pb.QUERY_KIND_CONTAINS, key, user_key=self._user_keys.encode(user_key)).found

    def is_empty(self, key: K) -> bool:
        return not self._ask(pb.QUERY_KIND_IS_EMPTY, key).found

    def items(self, key: K) -> Iterator[tuple[U, V | None]]:
        """Yield the entries in order. Each page of 10,000 entries or 4 MiB is from one instant."""
        cursor, began = b"", None
        while True:
            result = self._api.read(self._query(pb.QUERY_KIND_PAGE, key, cursor=cursor, **_LARGEST_PAGE))
            if began not in (None, result.token.incarnation):
                raise Error("rolled_back", "the cluster was rolled back between two pages; iterate again")
            page, began = result.answers[0], result.token.incarnation
            for entry in page.entries:
                yield self._user_keys.decode(entry.user_key), self._decode(entry)
            if not (cursor := page.next):
                return

    def put(self, key: K, user_key: U, value: V | None) -> None:
        self.put_all(key, {user_key: value})

    def put_all(self, key: K, entries: Mapping[U, V | None]) -> None:
        self._api.write(self.put_all_op(key, entries))

    def put_all_op(self, key: K, entries: Mapping[U, V | None]) -> pb.Mutation:
        return self._mutation(pb.MUTATION_OP_MAP_PUT, key, entries=[
            pb.MapEntry(user_key=self._user_keys.encode(user_key), null=value is None,
                        value=None if value is None else self._values.encode(value))
            for user_key, value in entries.items()])

    def remove(self, key: K, *user_keys: U) -> None:
        self._api.write(self.remove_op(key, *user_keys))

    def remove_op(self, key: K, *user_keys: U) -> pb.Mutation:
        entries = [pb.MapEntry(user_key=self._user_keys.encode(user_key)) for user_key in user_keys]
        return self._mutation(pb.MUTATION_OP_MAP_REMOVE, key, entries=entries)

    def if_entry_absent(self, key: K, user_key: U) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_ABSENT, key,
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def if_entry_version(self, key: K, user_key: U, version: int) -> pb.Precondition:
        return self._condition(pb.PRECONDITION_KIND_VERSION, key, version=version,
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def _decode(self, entry: pb.Answer | pb.MapEntry) -> V | None:
        return None if entry.null else self._values.decode(entry.value)
