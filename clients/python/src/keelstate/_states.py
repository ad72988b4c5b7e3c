"""The logic of keyed state. Methods named *_op and if_* build the parts of commits and batches."""

import copy
import reprlib
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Self

from ._api import Api
from ._batch import commit_one_key
from ._codecs import BYTES, STRING, Codec
from ._errors import Error, PreconditionFailed, entries_of, invalid
from ._feed import FeedPage, Start, watch
from ._feedreader import FeedReader
from ._intercept import Call, interceptor
from ._keygroups import key_hashes
from ._operations import Mutations, Query
from ._ranges import Bounds, check_limit, checked_count, key_range, read_range
from ._scan import scan
from ._times import event_time_ms
from ._undecodable import shown, undecodable
from ._wire import fields, messages
from .v1 import state_pb2 as pb


_LARGEST_PAGE = {"limit": 10_000, "page_bytes": 4 << 20}


def _namespace(name: str | bytes | None) -> pb.Namespace | None:
    if name is None:
        return None
    return pb.Namespace(value=STRING.encode(name) if isinstance(name, str) else BYTES.encode(name))


def namespace_of(item: pb.ScanItem | pb.Mutation) -> bytes | None:
    return item.namespace.value if item.HasField("namespace") else None


def several[V](items: Iterable[V]) -> Iterable[V]:
    if isinstance(items, (str, bytes)):
        raise invalid("expected several items; put a single one in a list")
    return items


def columns(rows: Iterable[Any], *names: str) -> Sequence[Sequence[Any]]:
    rows = list(rows.items() if isinstance(rows, Mapping) else several(rows))
    kinds = set(map(type, rows))
    if not all(issubclass(kind, (tuple, list)) for kind in kinds) or set(map(len, rows)) - {len(names)}:
        raise invalid(f"expected tuples of ({', '.join(names)}), got {reprlib.repr(rows)}")
    return list(zip(*rows)) or [()] * len(names)


@dataclass(frozen=True)
class Item[R]:
    """A value and the version of its last write."""

    value: R
    version: int


@dataclass(frozen=True)
class KeyItem[K]:
    """A key that has state in a namespace. None is the default namespace."""

    key: K
    namespace: bytes | None
    key_group: int


@dataclass(frozen=True)
class ScanItem[K, R](KeyItem[K]):
    """A value, a result, an element of a list, or the pair of user key and value of a map entry."""

    value: R
    version: int


class StateCore[K, V, R]:
    """R is the value of a ScanItem."""

    def __init__(self, api: Api, state: int, keys: Codec[K], values: Codec[V]) -> None:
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

    def clear_op(self, key: K) -> pb.Mutation:
        """Return clear as a mutation, for a commit or a batch."""
        return self._mutation(pb.MUTATION_OP_CLEAR, key)

    def clear_many_op(self, keys: Iterable[K]) -> Mutations:
        """Return mutations that clear each of the keys, for a batch."""
        return self._mutations(pb.MUTATION_OP_CLEAR, list(several(keys)))

    def if_absent(self, key: K) -> pb.Precondition:
        """Return the condition that the key has nothing in this handle's namespace."""
        return self._condition(pb.PRECONDITION_KIND_ABSENT, key)

    def if_present(self, key: K) -> pb.Precondition:
        """Return the condition that the key has something in this handle's namespace."""
        return self._condition(pb.PRECONDITION_KIND_PRESENT, key)

    def _cell(self, key: K) -> dict[str, Any]:
        return {"state": self._id, "key": self._keys.encode(key), "namespace": self._namespace}

    def _mutation(self, op: pb.MutationOp, key: K, **more: Any) -> pb.Mutation:
        return pb.Mutation(op=op, event_time_ms=self._event_time_ms, **self._cell(key), **more)

    def _condition(self, kind: pb.PreconditionKind, key: K, **more: Any) -> pb.Precondition:
        return pb.Precondition(kind=kind, **self._cell(key), **more)

    def _query(self, kind: pb.QueryKind, key: K, **more: Any) -> pb.Query:
        return pb.Query(kind=kind, **self._cell(key), **more)

    def _for_keys(self, template: pb.Mutation | pb.Query, keys: Sequence[K],
                  *more: list[bytes]) -> tuple[list[bytes], list[int]]:
        """Return the template with each key and its fields in `more`, and the hashes of the keys."""
        encoded = self._keys._encode_all(keys)
        return (messages(template.SerializeToString(), fields(template.KEY_FIELD_NUMBER, encoded), *more),
                key_hashes(self._keys.type_name).of_all(encoded))

    def _mutations(self, op: pb.MutationOp, keys: Sequence[K], *more: list[bytes]) -> Mutations:
        template = pb.Mutation(
            op=op, state=self._id, namespace=self._namespace, event_time_ms=self._event_time_ms)
        return Mutations(*self._for_keys(template, keys, *more))

    def _value_mutations(self, op: pb.MutationOp, field: int, pairs: Iterable[Any]) -> Mutations:
        keys, values = columns(pairs, "key", "value")
        return self._mutations(op, keys, fields(field, self._values._encode_all(values)))

    def _queries[T](self, kind: pb.QueryKind, keys: Sequence[K], decode: Callable[[list[pb.Answer]], T],
                    **more: Any) -> Query[T]:
        template = pb.Query(kind=kind, state=self._id, namespace=self._namespace, **more)
        return Query(*self._for_keys(template, keys), decode)

    def _is_empty_op(self, key: K) -> Query[bool]:
        return self._queries(pb.QUERY_KIND_IS_EMPTY, [key], lambda answers: not answers[0].found)

    async def _write(self, mutation: pb.Mutation, *conditions: pb.Precondition) -> None:
        if not conditions and (call := interceptor(self._api)):
            call.write(mutation)
        else:
            await commit_one_key(self._api, [mutation], conditions)

    def _watch[U, T](self, user_keys: Codec[U] | None, values: Codec[T], cursor: str | None, start: Start,
                     key_groups: range | None, keep: bool) -> AsyncGenerator[Iterable[FeedPage[K, U, T]]]:
        reader = FeedReader(self._api, self._id, cursor, start, key_groups)
        return watch(reader, self._keys, user_keys, values, keep)

    def _scanned(self, entry: pb.MapEntry) -> R:
        raise NotImplementedError

    def _key_item(self, item: pb.ScanItem) -> KeyItem[K]:
        return KeyItem(self._keys.decode(item.key), namespace_of(item), item.group)

    def _scan_item(self, item: pb.ScanItem) -> ScanItem[K, R]:
        entry = item.entry
        try:
            return ScanItem(self._keys.decode(item.key), namespace_of(item), item.group,
                            self._scanned(entry), entry.version)
        except Exception as e:  # a codec of the user may raise anything
            raise undecodable(e, shown(self._keys, item.key), namespace_of(item), entry.user_key or None,
                              item.group, "use a codec that fits")

    async def _scan[T](self, decode: Callable[[pb.ScanItem], T], key_groups: range | None,
                       all_namespaces: bool, limit: int | None,
                       keys_only: bool = False) -> AsyncGenerator[Iterable[T]]:
        with self._api.connection.metrics.opening("scan"):
            count = await self._api.key_groups()
        groups = range(count) if key_groups is None else key_groups
        if not isinstance(groups, range) or groups.step != 1 or not 0 <= groups.start <= groups.stop <= count:
            raise invalid(f"use a range(lo, hi) within range({count}), not {groups!r}", "key_groups")
        check_limit(limit)
        if limit == 0:
            return
        request = pb.ScanRequest(
            state=self._id, keys_only=keys_only, limit=limit, filter_namespace=not all_namespaces,
            namespace=None if all_namespaces else self._namespace)
        pages = self._api.waiter.iterate(scan(self._api.router, request, groups.start, groups.stop))
        async with aclosing(pages):
            async for page in pages:
                yield map(decode, page)


class SingleCore[K, V, R](StateCore[K, V, R]):
    """A state that reads as one result."""

    def __init__(self, api: Api, state: int, keys: Codec[K], values: Codec[V], results: Codec[R]) -> None:
        super().__init__(api, state, keys, values)
        self._results = results

    def get_op(self, key: K) -> Query[R | None]:
        """Return get as a query, for a ReadBatch."""
        return self._queries(pb.QUERY_KIND_GET, [key], lambda answers: self._found(answers)[0])

    def get_many_op(self, keys: Iterable[K]) -> Query[list[R | None]]:
        """Return get_many as a query, for a ReadBatch."""
        return self._queries(pb.QUERY_KIND_GET, list(several(keys)), self._found)

    def load_op(self, key: K) -> Query[Item[R] | None]:
        """Return load as a query, for a ReadBatch."""
        def decode(answers: list[pb.Answer]) -> Item[R] | None:
            (answer,) = answers
            return Item(self._results.decode(answer.value), answer.version) if answer.found else None

        return self._queries(pb.QUERY_KIND_GET, [key], decode)

    def if_version(self, key: K, version: int) -> pb.Precondition:
        """Return the condition that the value still has the version that load gave."""
        return self._condition(pb.PRECONDITION_KIND_VERSION, key, version=version)

    def _get_through(self, call: Call, key: K) -> R | None:
        value = call.get(self._id, self._keys.type_name, self._keys.encode(key), self._namespace)
        return None if value is None else self._results.decode(value)

    def _found(self, answers: list[pb.Answer]) -> list[R | None]:
        decode = self._results.decode
        return [decode(answer.value) if answer.found else None for answer in answers]

    def _scanned(self, entry: pb.MapEntry) -> R:
        return self._results.decode(entry.value)


class AppendingCore[K, V, R](StateCore[K, V, R]):
    """A state that takes elements."""

    _ADD = pb.MUTATION_OP_ADD

    def add_op(self, key: K, *elements: V) -> pb.Mutation:
        """Return add as a mutation, for a commit or a batch."""
        return self._mutation(self._ADD, key, elements=[self._values.encode(e) for e in elements])

    def add_many_op(self, pairs: Mapping[K, V] | Iterable[tuple[K, V]]) -> Mutations:
        """Add one element for each pair of key and element. Keys may repeat."""
        return self._value_mutations(self._ADD, pb.Mutation.ELEMENTS_FIELD_NUMBER, pairs)

    def merge_namespaces_op(self, key: K, *sources: str | bytes | None) -> pb.Mutation:
        """Return merge_namespaces as a mutation, for a commit or a batch."""
        refs = [pb.NamespaceRef(namespace=_namespace(source)) for source in sources]
        return self._mutation(pb.MUTATION_OP_MERGE_NAMESPACES, key, sources=refs)


class ValueCore[K, V](SingleCore[K, V, V]):
    def set_op(self, key: K, value: V) -> pb.Mutation:
        """Return set as a mutation, for a commit or a batch."""
        return self._mutation(pb.MUTATION_OP_VALUE_PUT, key, value=self._values.encode(value))

    def set_many_op(self, pairs: Mapping[K, V] | Iterable[tuple[K, V]]) -> Mutations:
        """Set a value for each pair of key and value."""
        return self._value_mutations(pb.MUTATION_OP_VALUE_PUT, pb.Mutation.VALUE_FIELD_NUMBER, pairs)

    def if_equal(self, key: K, value: V) -> pb.Precondition:
        """Return the condition that the stored value has the same bytes as this one."""
        return self._condition(pb.PRECONDITION_KIND_EQUAL, key, value=self._values.encode(value))

    async def _compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        condition = self.if_absent(key) if expected is None else self.if_equal(key, expected)
        try:
            await self._write(self.set_op(key, value), condition)
        except PreconditionFailed:
            return False
        return True


class ListCore[K, V](AppendingCore[K, V, V]):
    _ADD = pb.MUTATION_OP_LIST_ADD

    def update_op(self, key: K, elements: Iterable[V]) -> pb.Mutation:
        """Return update as a mutation, for a commit or a batch."""
        encoded = [self._values.encode(e) for e in several(elements)]
        return self._mutation(pb.MUTATION_OP_LIST_UPDATE, key, elements=encoded)

    def drop_first_op(self, key: K, count: int) -> pb.Mutation:
        """Remove the first elements, or all if there are fewer. The count is at most 100,000."""
        return self._mutation(pb.MUTATION_OP_LIST_DROP_FIRST, key, count=checked_count(count, trim=True))

    def keep_last_op(self, key: K, count: int) -> pb.Mutation:
        """Remove all but the last elements. The count is at most 100,000."""
        return self._mutation(pb.MUTATION_OP_LIST_KEEP_LAST, key, count=checked_count(count, trim=True))

    async def _end(self, key: K, count: int, last: bool) -> list[V]:
        query = self._query(pb.QUERY_KIND_RANGE, key, reverse=last)
        async with aclosing(read_range(self._api, query, checked_count(count))) as pages:
            elements = [self._scanned(entry) async for page in pages for entry in page]
        return elements[::-1] if last else elements

    async def _get(self, key: K) -> list[V]:
        deadline = self._api.connection.deadline()
        query = self._query(pb.QUERY_KIND_PAGE, key, **_LARGEST_PAGE)
        if call := interceptor(self._api):
            return [self._values.decode(element) for page in call.pages(query) for element in page.elements]
        first = self._query(pb.QUERY_KIND_PAGE, key, limit=1)
        elements: list[V] = []
        began = 0
        while True:
            (page, head), incarnation = await self._api.ask_together(query, first, deadline=deadline)
            if not head.next:  # at most one element is left
                return list(map(self._values.decode, head.elements))
            if query.cursor and incarnation != began:
                elements, query.cursor = [], b""
                continue
            # Cursors grow along a list and with each write. If the list now starts behind all that
            # was read, that has expired or was replaced, and this page is the list's first.
            if head.next > query.cursor:
                elements = []
            elements.extend(map(self._values.decode, page.elements))
            if not page.next:
                return elements
            query.cursor, began = page.next, incarnation

    def _scanned(self, entry: pb.MapEntry) -> V:
        return self._values.decode(entry.value)


class MapCore[K, U, V](StateCore[K, V, tuple[U, V | None]]):
    def __init__(self, api: Api, state: int, keys: Codec[K], user_keys: Codec[U], values: Codec[V]) -> None:
        super().__init__(api, state, keys, values)
        self._user_keys = user_keys

    def get_op(self, key: K, user_key: U) -> Query[V | None]:
        """Return get as a query, for a ReadBatch."""
        return self._entry_query(
            pb.QUERY_KIND_GET, key, user_key, lambda a: self._decode(a) if a.found else None)

    def load_op(self, key: K, user_key: U) -> Query[Item[V | None] | None]:
        """Return load as a query, for a ReadBatch."""
        return self._entry_query(
            pb.QUERY_KIND_GET, key, user_key, lambda a: Item(self._decode(a), a.version) if a.found else None)

    def contains_op(self, key: K, user_key: U) -> Query[bool]:
        """Return contains as a query, for a ReadBatch."""
        return self._entry_query(pb.QUERY_KIND_CONTAINS, key, user_key, lambda a: a.found)

    def put_op(self, key: K, user_key: U, value: V | None) -> pb.Mutation:
        """Return put as a mutation, for a commit or a batch."""
        return self._put_op(key, [(user_key, value)])

    def put_all_op(self, key: K, entries: Mapping[U, V | None]) -> pb.Mutation:
        """Return put_all as a mutation, for a commit or a batch."""
        return self._put_op(key, entries_of(entries))

    def put_many_op(self, triples: Iterable[tuple[K, U, V | None]]) -> Mutations:
        """Put one entry for each triple of key, user key and value."""
        keys, user_keys, values = columns(triples, "key", "user key", "value")
        present = iter(fields(
            pb.MapEntry.VALUE_FIELD_NUMBER, self._values._encode_all([v for v in values if v is not None])))
        null = pb.MapEntry(null=True).SerializeToString()
        entries = messages(
            b"", fields(pb.MapEntry.USER_KEY_FIELD_NUMBER, self._user_keys._encode_all(user_keys)),
            [null if value is None else next(present) for value in values])
        column = fields(pb.Mutation.ENTRIES_FIELD_NUMBER, entries)
        return self._mutations(pb.MUTATION_OP_MAP_PUT, keys, column)

    def remove_op(self, key: K, *user_keys: U) -> pb.Mutation:
        """Return remove as a mutation, for a commit or a batch."""
        entries = [pb.MapEntry(user_key=self._user_keys.encode(user_key)) for user_key in user_keys]
        return self._mutation(pb.MUTATION_OP_MAP_REMOVE, key, entries=entries)

    def remove_range_op(self, key: K, bounds: Bounds[U]) -> pb.Mutation:
        """It takes about as long for any number of entries."""
        selected = key_range(bounds, self._user_keys)
        return self._mutation(pb.MUTATION_OP_MAP_REMOVE_RANGE, key, key_range=selected)

    def if_entry_absent(self, key: K, user_key: U) -> pb.Precondition:
        """Return the condition that the map lacks the entry. A null entry is not absent."""
        return self._condition(pb.PRECONDITION_KIND_ABSENT, key,
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def if_entry_present(self, key: K, user_key: U) -> pb.Precondition:
        """It holds for a null entry too."""
        return self._condition(pb.PRECONDITION_KIND_PRESENT, key,
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def if_entry_equal(self, key: K, user_key: U, value: V | None) -> pb.Precondition:
        """With None it holds if the entry is present and null."""
        kind = pb.PRECONDITION_KIND_NULL if value is None else pb.PRECONDITION_KIND_EQUAL
        return self._condition(kind, key, value=None if value is None else self._values.encode(value),
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def if_entry_version(self, key: K, user_key: U, version: int) -> pb.Precondition:
        """Return the condition that the entry still has the version that load gave."""
        return self._condition(pb.PRECONDITION_KIND_VERSION, key, version=version,
                               has_user_key=True, user_key=self._user_keys.encode(user_key))

    def _put_op(self, key: K, entries: Iterable[tuple[U, V | None]]) -> pb.Mutation:
        return self._mutation(pb.MUTATION_OP_MAP_PUT, key, entries=[
            pb.MapEntry(user_key=self._user_keys.encode(user_key), null=value is None,
                        value=None if value is None else self._values.encode(value))
            for user_key, value in entries])

    def _entry_query[T](self, kind: pb.QueryKind, key: K, user_key: U,
                        decode: Callable[[pb.Answer], T]) -> Query[T]:
        return self._queries(
            kind, [key], lambda answers: decode(answers[0]), user_key=self._user_keys.encode(user_key))

    def _items(self, key: K, bounds: Bounds[U] | None, reverse: bool,
               limit: int | None) -> AsyncGenerator[Iterable[tuple[U, V | None]]]:
        check_limit(limit)
        if bounds is None and not reverse and limit is None:  # this needs no cluster version 4
            return self._all_items(key)
        selected = None if bounds is None else key_range(bounds, self._user_keys)
        return self._range(self._query(pb.QUERY_KIND_RANGE, key, key_range=selected, reverse=reverse), limit)

    async def _range(self, query: pb.Query,
                     limit: int | None) -> AsyncGenerator[Iterable[tuple[U, V | None]]]:
        async with aclosing(read_range(self._api, query, limit)) as pages:
            async for page in pages:
                yield map(self._scanned, page)

    async def _all_items(self, key: K) -> AsyncGenerator[Iterable[tuple[U, V | None]]]:
        if call := interceptor(self._api):
            for page in call.pages(self._query(pb.QUERY_KIND_PAGE, key, **_LARGEST_PAGE)):
                yield map(self._scanned, page.entries)
            return
        cursor, began = b"", None
        while True:
            query = self._query(pb.QUERY_KIND_PAGE, key, cursor=cursor, **_LARGEST_PAGE)
            deadline = self._api.connection.deadline()
            (page,), incarnation = await self._api.ask_together(query, deadline=deadline)
            if began not in (None, incarnation):
                raise Error("rolled_back", "the cluster was rolled back between two pages; iterate again")
            began = incarnation
            yield map(self._scanned, page.entries)
            if not (cursor := page.next):
                return

    def _decode(self, entry: pb.Answer | pb.MapEntry) -> V | None:
        return None if entry.null else self._values.decode(entry.value)

    def _scanned(self, entry: pb.MapEntry) -> tuple[U, V | None]:
        return self._user_keys.decode(entry.user_key), self._decode(entry)
