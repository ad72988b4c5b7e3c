"""The client for asyncio. Its classes do what those of the same name in keelstate do.

Methods that use the network are coroutines or asynchronous generators. Callbacks may be coroutine
functions. Codecs, errors and results are those of keelstate. A write whose task is cancelled has an
unknown outcome. An iterator continues after a cancelled wait for its next item.
"""

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Mapping
from datetime import datetime
from typing import Any, Self

from ._asynciter import AsyncItems
from ._batch import BatchCore, PendingCore, Result, commit_one_key
from ._broadcast import BroadcastCore, Update
from ._client import connect
from ._codecs import Codec
from ._errors import Error
from ._feed import FeedPage, Start
from ._groups import share, watermark_of
from ._join import JoinCore, JoinerCore, JoinRow, L
from ._joinsend import JoinRecord
from ._joinwrite import JoinWrite, deliver, prepare
from ._keyspace import TTL, Feed, KeyspaceCore
from ._mirror import MirrorCore
from ._operatorlist import OperatorListCore, open_operator_list
from ._ownedbatch import OwnedBatchCore, flush_owner
from ._owner import GroupOwner, JobCore, OwnerCore
from ._ranges import Bounds
from ._readbatch import ReadBatchCore
from ._states import (
    AppendingCore, Item, K, KeyItem, ListCore, MapCore, R, ScanItem, SingleCore, StateCore, U, V, ValueCore)
from ._timers import Timer, TimersCore
from ._waiting import LoopWaiter
from .v1 import nonkeyed_pb2, state_pb2

__all__ = [
    "Client", "Keyspace", "Value", "List", "Map", "Fold", "Join", "Joiner",
    "Batch", "Pending", "ReadBatch", "Broadcast", "Mirror", "OperatorList",
    "Job", "Owner", "OwnedBatch", "EventTimers", "ProcessingTimers",
]


class _State(StateCore[K, V, R]):
    async def clear(self, key: K) -> None:
        await self._write(self.clear_op(key))

    async def watermark(self) -> datetime | None:
        return await watermark_of(self._api, self._id)

    def scan(self, *, key_groups: range | None = None, all_namespaces: bool = False,
             limit: int | None = None) -> AsyncGenerator[ScanItem[K, R], None]:
        return AsyncItems(self._scan(self._scan_item, key_groups, all_namespaces, limit))

    def scan_keys(self, *, key_groups: range | None = None, all_namespaces: bool = False,
                  limit: int | None = None) -> AsyncGenerator[KeyItem[K], None]:
        return AsyncItems(self._scan(self._key_item, key_groups, all_namespaces, limit, keys_only=True))


class _Single(SingleCore[K, V, R], _State[K, V, R]):
    async def get(self, key: K) -> R | None:
        return await self._api.ask(self.get_op(key))

    async def get_many(self, keys: Iterable[K]) -> list[R | None]:
        return await self._api.ask(self.get_many_op(keys))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None) -> AsyncGenerator[FeedPage[K, None, R], None]:
        return AsyncItems(self._watch(None, self._results, cursor, start, key_groups))

    async def load(self, key: K) -> Item[R] | None:
        return await self._api.ask(self.load_op(key))


class _Appending(AppendingCore[K, V, R], _State[K, V, R]):
    async def add(self, key: K, *elements: V) -> None:
        await self._write(self.add_op(key, *elements))

    async def merge_namespaces(self, key: K, *sources: str | bytes | None) -> None:
        await self._write(self.merge_namespaces_op(key, *sources))


class Value(ValueCore[K, V], _Single[K, V, V]):
    """One value per key."""

    async def set(self, key: K, value: V) -> None:
        await self._write(self.set_op(key, value))

    async def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        return await self._compare_and_set(key, expected, value)


class Fold(_Single[K, V, R], _Appending[K, V, R]):
    """Reducing or Aggregating state: add elements, and get the function's result."""


class List(ListCore[K, V], _Appending[K, V, V]):
    """A list per key."""

    async def get(self, key: K) -> list[V]:
        return await self._get(key)

    async def first(self, key: K, count: int) -> list[V]:
        return await self._end(key, count, last=False)

    async def last(self, key: K, count: int) -> list[V]:
        return await self._end(key, count, last=True)

    async def drop_first(self, key: K, count: int) -> None:
        await self._write(self.drop_first_op(key, count))

    async def keep_last(self, key: K, count: int) -> None:
        await self._write(self.keep_last_op(key, count))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None) -> AsyncGenerator[FeedPage[K, None, V], None]:
        return AsyncItems(self._watch(None, self._values, cursor, start, key_groups))

    async def update(self, key: K, elements: Iterable[V]) -> None:
        await self._write(self.update_op(key, elements))

    async def is_empty(self, key: K) -> bool:
        return await self._api.ask(self._is_empty_op(key))


class Map(MapCore[K, U, V], _State[K, V, tuple[U, V | None]]):
    """A map per key. The value None is an entry that is present and null."""

    async def get(self, key: K, user_key: U) -> V | None:
        return await self._api.ask(self.get_op(key, user_key))

    async def load(self, key: K, user_key: U) -> Item[V | None] | None:
        return await self._api.ask(self.load_op(key, user_key))

    async def contains(self, key: K, user_key: U) -> bool:
        return await self._api.ask(self.contains_op(key, user_key))

    async def is_empty(self, key: K) -> bool:
        return await self._api.ask(self._is_empty_op(key))

    def items(self, key: K, bounds: Bounds[U] | None = None, *, reverse: bool = False,
              limit: int | None = None) -> AsyncGenerator[tuple[U, V | None], None]:
        return AsyncItems(self._items(key, bounds, reverse, limit))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None) -> AsyncGenerator[FeedPage[K, U, V], None]:
        return AsyncItems(self._watch(self._user_keys, self._values, cursor, start, key_groups))

    async def remove_range(self, key: K, bounds: Bounds[U]) -> None:
        await self._write(self.remove_range_op(key, bounds))

    async def put(self, key: K, user_key: U, value: V | None) -> None:
        await self._write(self.put_op(key, user_key, value))

    async def put_all(self, key: K, entries: Mapping[U, V | None]) -> None:
        await self._write(self.put_all_op(key, entries))

    async def remove(self, key: K, *user_keys: U) -> None:
        await self._write(self.remove_op(key, *user_keys))


class Joiner(JoinerCore[K, L, R]):
    async def add(self, record: JoinRecord) -> None:
        await self._add(record)

    async def flush(self) -> None:
        await self._flush()


class Join(JoinCore[K, L, R]):
    """Joins two streams of records by key, on the shards."""

    def joiner(self, emit: Callable[[JoinRow[K, L, R]], object], *, max_records: int = 1000,
               max_bytes: int = 1 << 20, max_delay: float = 0.01) -> Joiner[K, L, R]:
        return Joiner(self, emit, max_records, max_bytes, max_delay)

    async def clear(self, key: K) -> None:
        await self._state._write(self._state.clear_op(key))

    def prepare(self, record: JoinRecord) -> JoinWrite:
        return prepare(self, record)

    async def deliver(self, emit: Callable[[JoinRow[K, L, R]], object], *writes: JoinWrite) -> None:
        await deliver(self, emit, writes)

    async def recover(self, emit: Callable[[JoinRow[K, L, R]], object], *,
                      key_groups: range | None = None) -> None:
        await self._recover(emit, key_groups)


class _Timers(TimersCore[K]):
    async def set(self, key: K, time: datetime) -> None:
        await self._state._write(self.set_op(key, time))

    async def delete(self, key: K, time: datetime) -> None:
        await self._state._write(self.delete_op(key, time))

    async def consume(self, timer: Timer[K]) -> bool:
        return await self._consume(timer)

    def scan(self, *, key_groups: range | None = None,
             limit: int | None = None) -> AsyncGenerator[Timer[K], None]:
        return AsyncItems(self._scan(key_groups, limit))


class EventTimers(_Timers[K]):
    """Timers that are due when a worker's watermark reaches them."""

    async def due(self, watermark: datetime, *, key_groups: range | None = None,
                  limit: int = 1000) -> list[Timer[K]]:
        return await self._due_by(watermark, key_groups, limit)


class ProcessingTimers(_Timers[K]):
    """Timers that are due when their shard's clock reaches them."""

    async def due(self, *, key_groups: range | None = None, limit: int = 1000,
                  timeout: float | None = None) -> list[Timer[K]]:
        return await self._due_within(timeout, key_groups, limit)


class Owner(OwnerCore[K]):
    """A worker's hold on some key groups of a job. Its writes to one that another has raise Fenced."""

    def batch(self) -> "OwnedBatch":
        return OwnedBatch(self)

    async def flush(self) -> None:
        await flush_owner(self)

    async def reload(self) -> None:
        await self._reload()


class Job(JobCore[K]):
    """Has an owner and a source position for each key group."""

    async def acquire(self, key_groups: range | None = None, *, label: str = "") -> Owner[K]:
        return await self._acquire(Owner, key_groups, label)

    async def acquire_share(self, worker: int, workers: int) -> Owner[K]:
        return await self._acquire_share(Owner, worker, workers)

    async def owners(self, key_groups: range | None = None) -> list[GroupOwner]:
        return await self._owners(key_groups)


class Keyspace(KeyspaceCore[K]):
    """States with one key type. Each method opens a state, and declares it if it is new."""

    async def value(self, name: str, values: Codec[V], *, ttl: TTL | None = None,
                    feed: Feed | None = None) -> Value[K, V]:
        return Value(*await self._value(name, values, ttl, feed), values, values)

    async def list(self, name: str, elements: Codec[V], *, ttl: TTL | None = None,
                   feed: Feed | None = None) -> List[K, V]:
        return List(*await self._list(name, elements, ttl, feed), elements)

    async def map(self, name: str, user_keys: Codec[U], values: Codec[V], *, ttl: TTL | None = None,
                  feed: Feed | None = None) -> Map[K, U, V]:
        return Map(*await self._map(name, user_keys, values, ttl, feed), user_keys, values)

    async def reducing(self, name: str, function: str, elements: Codec[V], *, ttl: TTL | None = None,
                       feed: Feed | None = None) -> Fold[K, V, V]:
        return Fold(*await self._reducing(name, function, elements, ttl, feed), elements, elements)

    async def aggregating(self, name: str, function: str, elements: Codec[V], result: Codec[R], *,
                          ttl: TTL | None = None, feed: Feed | None = None) -> Fold[K, V, R]:
        return Fold(*await self._aggregating(name, function, elements, result, ttl, feed), elements, result)

    async def job(self, name: str) -> Job[K]:
        return Job(*await self._job(name))

    async def event_timers(self, name: str) -> EventTimers[K]:
        return EventTimers(*await self._event_timers(name))

    async def processing_timers(self, name: str) -> ProcessingTimers[K]:
        return ProcessingTimers(*await self._processing_timers(name))

    async def join(self, name: str, kind: str, left: Codec[L], right: Codec[R], *,
                   ttl: TTL | None = None) -> Join[K, L, R]:
        return Join(await self._join(name, kind, left, right, ttl), self._name, kind, left, right)

    async def remove_feed(self, name: str) -> None:
        await self._remove_feed(name)

    async def watermark(self) -> datetime | None:
        return await self._watermark()

    async def key_group(self, key: K) -> int:
        return await self._key_group(key)

    async def advance_watermark(self, event_time: datetime) -> None:
        await self._advance_watermark(event_time)


class Mirror(MirrorCore[K, V]):
    async def wait_for_revision(self, revision: int, timeout: float | None = None) -> None:
        await self._wait_for_revision(revision, timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Broadcast(BroadcastCore[K, V]):
    """Writes return their revision. The value None is an entry that is present and null."""

    async def put(self, key: K, value: V | None) -> int:
        return await self.put_all({key: value})

    async def put_all(self, entries: Mapping[K, V | None], *, replace: bool = False) -> int:
        return await self._put_all(entries, replace)

    async def remove(self, *keys: K) -> int:
        return await self._remove(keys)

    async def clear(self) -> int:
        return await self.put_all({}, replace=True)

    async def get(self, key: K, *, linearizable: bool = False) -> V | None:
        return await self._get(key, linearizable)

    async def contains(self, key: K, *, linearizable: bool = False) -> bool:
        return await self._entry(key, linearizable) is not None

    async def entries(self, *, linearizable: bool = False) -> dict[K, V | None]:
        return await self._entries(linearizable)

    def watch(self, *,
              on_error: Callable[[Error], object] | None = None) -> AsyncGenerator[Update[K, V], None]:
        return AsyncItems(self._watch(on_error))

    async def mirror(self) -> Mirror[K, V]:
        mirror = Mirror(self)
        await mirror._open()
        return mirror


class OperatorList(OperatorListCore[V]):
    """A list for each subtask. Writes return their revision, and reads are linearizable."""

    async def get(self, subtask: int) -> list[V]:
        return await self._read(**self._address(subtask))

    async def all(self) -> list[V]:
        return await self._read(all=True)

    async def add(self, subtask: int, *elements: V) -> int:
        return await self._write(nonkeyed_pb2.NON_KEYED_OP_ADD, subtask, elements)

    async def update(self, subtask: int, elements: Iterable[V]) -> int:
        return await self._write(nonkeyed_pb2.NON_KEYED_OP_REPLACE, subtask, elements)

    async def clear(self, subtask: int) -> int:
        return await self.update(subtask, ())

    async def drop(self) -> int:
        return await self._write(nonkeyed_pb2.NON_KEYED_OP_DROP, 0)


class Pending(PendingCore):
    async def wait(self, timeout: float | None = None) -> Result:
        return await self._wait(timeout)


class Batch(BatchCore):
    async def start(self) -> Pending:
        return Pending(self, await self._start())

    async def commit(self) -> Result:
        return await self._commit()


class OwnedBatch(OwnedBatchCore, Batch):
    """A batch of an Owner. Its mutations must be in the owner's key groups."""

    def start(self) -> Coroutine[Any, Any, Pending]:
        self._announce()
        return super().start()

    def commit(self) -> Coroutine[Any, Any, Result]:
        self._announce()
        return super().commit()


class ReadBatch(ReadBatchCore):
    async def run(self) -> None:
        await self._run()


class Client:
    """As keelstate.Client with `direct`. Tasks may share it."""

    def __init__(self, endpoints: str | Iterable[str], *, certs_dir: str | os.PathLike[str] | None = None,
                 timeout: float = 30.0) -> None:
        self._api = connect(endpoints, certs_dir, timeout, LoopWaiter(), direct=True)

    def keyspace(self, name: str, keys: Codec[K]) -> Keyspace[K]:
        return Keyspace(self._api, name, keys)

    def broadcast(self, name: str, keys: Codec[K], values: Codec[V]) -> Broadcast[K, V]:
        return Broadcast(self._api, name, keys, values)

    async def operator_list(self, name: str, elements: Codec[V], *, parallelism: int | None = None,
                            distribution: str = "split") -> OperatorList[V]:
        info = await open_operator_list(self._api, name, elements, parallelism, distribution)
        return OperatorList(self._api, info, elements)

    async def commit(self, *mutations: state_pb2.Mutation,
                     conditions: Iterable[state_pb2.Precondition] = ()) -> None:
        await commit_one_key(self._api, mutations, conditions)

    def batch(self) -> Batch:
        return Batch(self._api)

    def read_batch(self) -> ReadBatch:
        return ReadBatch(self._api)

    async def flush(self, timeout: float | None = None) -> None:
        await self._api.writer.flush(self._api.deadline(timeout))

    async def key_groups(self) -> int:
        return await self._api.key_groups()

    async def share(self, worker: int, workers: int) -> range:
        return await share(self._api, worker, workers)

    async def close(self) -> None:
        await asyncio.to_thread(self._api.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()
