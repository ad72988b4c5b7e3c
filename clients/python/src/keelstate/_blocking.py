"""The blocking client. `make python-facade` generates aio.py from it: wait only in `run` and `each`."""

import os
from collections.abc import Callable, Generator, Iterable, Mapping
from datetime import datetime
from typing import Self

from ._batch import BatchCore, PendingCore, Result, commit_one_key
from ._broadcast import BroadcastCore, Update
from ._client import connect
from ._codecs import Codec
from ._errors import Error
from ._feed import FeedPage, Start
from ._groups import share, watermark_of
from ._intercept import interceptor
from ._join import JoinCore, JoinerCore, JoinRow
from ._joinsend import JoinRecord
from ._joinwrite import JoinWrite, deliver, prepare
from ._keyspace import TTL, Feed, KeyspaceCore
from ._metrics import MeterProvider
from ._mirror import MirrorCore
from ._operatorlist import OperatorListCore, open_operator_list
from ._ownedbatch import OwnedBatchCore, flush_owner
from ._owner import GroupOwner, JobCore, OwnerCore
from ._partitions import declare_partitions, forget_partitions, reset_partition
from ._ranges import Bounds
from ._readbatch import ReadBatchCore
from ._states import (
    AppendingCore, Item, KeyItem, ListCore, MapCore, ScanItem, SingleCore, StateCore, ValueCore)
from ._survey import Partition
from ._timers import Timer, TimersCore
from ._waiting import Waiter, each, run
from .v1 import nonkeyed_pb2, state_pb2


class _State[K, V, R](StateCore[K, V, R]):
    def clear(self, key: K) -> None:
        """Remove all that the key has in this handle's namespace."""
        run(self._write(self.clear_op(key)))

    def watermark(self) -> datetime | None:
        """Return the event time by which this state's values expire, as far as every shard has reached it.

        It differs from the keyspace's if any of its states has an idle limit.
        """
        return run(watermark_of(self._api, self._id))

    def scan(self, *, key_groups: range | None = None, all_namespaces: bool = False,
             limit: int | None = None) -> Generator[ScanItem[K, R]]:
        """Yield all that the state holds in this handle's namespace, in the order of key groups.

        Each shard is seen at one instant. After a failover, split or merge the scan resumes at a later
        one, and repeats nothing. A rollback ends it.
        """
        return each(self._scan(self._scan_item, key_groups, all_namespaces, limit))

    def scan_keys(self, *, key_groups: range | None = None, all_namespaces: bool = False,
                  limit: int | None = None) -> Generator[KeyItem[K]]:
        """Yield each key and namespace once, as scan does."""
        return each(self._scan(self._key_item, key_groups, all_namespaces, limit, keys_only=True))


class _Single[K, V, R](SingleCore[K, V, R], _State[K, V, R]):
    def get(self, key: K) -> R | None:
        """Return the value, or None if there is none."""
        if call := interceptor(self._api):
            return self._get_through(call, key)
        return run(self._api.ask(self.get_op(key)))

    def get_many(self, keys: Iterable[K]) -> list[R | None]:
        """Read many keys. Each shard is read at its own instant, and large answers in parts."""
        return run(self._api.ask(self.get_many_op(keys)))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None,
              keep_undecodable: bool = False) -> Generator[FeedPage[K, None, R]]:
        """Yield the pages of the change feed, of all namespaces, across failovers, splits and merges.

        It continues after the `cursor` of a page. Without one it begins at `start`: "now" with an empty
        page, "oldest" with what is retained, or "content" with what the state holds.

        A change that does not fit the codecs raises an InvalidArgument that names it. With
        `keep_undecodable` it is delivered instead, and has `undecodable`.
        """
        return each(self._watch(None, self._results, cursor, start, key_groups, keep_undecodable))

    def load(self, key: K) -> Item[R] | None:
        """Return the value with its version, for if_version."""
        return run(self._api.ask(self.load_op(key)))


class _Appending[K, V, R](AppendingCore[K, V, R], _State[K, V, R]):
    def add(self, key: K, *elements: V) -> None:
        """Append the elements to a list, or fold them into a result, atomically."""
        run(self._write(self.add_op(key, *elements)))

    def merge_namespaces(self, key: K, *sources: str | bytes | None) -> None:
        """Move the content of the sources into this handle's namespace, atomically."""
        run(self._write(self.merge_namespaces_op(key, *sources)))


class Value[K, V](ValueCore[K, V], _Single[K, V, V]):
    """One value per key."""

    def set(self, key: K, value: V) -> None:
        """Replace the value."""
        if (call := interceptor(self._api)) and self._event_time_ms is None:
            call.put(self._id, self._keys.encode(key), self._namespace, self._values.encode(value))
        else:
            run(self._write(self.set_op(key, value)))

    def compare_and_set(self, key: K, expected: V | None, value: V) -> bool:
        """Set the value if it is `expected` (None: absent), and say whether it was."""
        return run(self._compare_and_set(key, expected, value))


class Fold[K, V, R](_Single[K, V, R], _Appending[K, V, R]):
    """Reducing or Aggregating state: add elements, and get the function's result."""


class List[K, V](ListCore[K, V], _Appending[K, V, V]):
    """A list per key."""

    def get(self, key: K) -> list[V]:
        """Return the whole list. An absent list is empty.

        A long list is read in pages, and may include elements that expire during the call.
        """
        return run(self._get(key))

    def first(self, key: K, count: int) -> list[V]:
        """Return the first elements, or all if there are fewer."""
        return run(self._end(key, count, last=False))

    def last(self, key: K, count: int) -> list[V]:
        """Return the last elements in the list's order, or all if there are fewer."""
        return run(self._end(key, count, last=True))

    def drop_first(self, key: K, count: int) -> None:
        """Remove the first elements, or all if there are fewer. The count is at most 100,000."""
        run(self._write(self.drop_first_op(key, count)))

    def keep_last(self, key: K, count: int) -> None:
        """Remove all but the last elements. The count is at most 100,000."""
        run(self._write(self.keep_last_op(key, count)))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None,
              keep_undecodable: bool = False) -> Generator[FeedPage[K, None, V]]:
        """Yield the pages of the change feed, as Value.watch does."""
        return each(self._watch(None, self._values, cursor, start, key_groups, keep_undecodable))

    def update(self, key: K, elements: Iterable[V]) -> None:
        """Replace the list."""
        run(self._write(self.update_op(key, elements)))

    def is_empty(self, key: K) -> bool:
        """Say whether the list has no elements, without reading them."""
        return run(self._api.ask(self._is_empty_op(key)))


class Map[K, U, V](MapCore[K, U, V], _State[K, V, tuple[U, V | None]]):
    """A map per key. The value None is an entry that is present and null."""

    def get(self, key: K, user_key: U) -> V | None:
        """Return the entry's value, or None if it is absent or null."""
        return run(self._api.ask(self.get_op(key, user_key)))

    def load(self, key: K, user_key: U) -> Item[V | None] | None:
        """Return the entry with its version, for if_entry_version."""
        return run(self._api.ask(self.load_op(key, user_key)))

    def contains(self, key: K, user_key: U) -> bool:
        """Say whether the entry is present. A null one is."""
        return run(self._api.ask(self.contains_op(key, user_key)))

    def is_empty(self, key: K) -> bool:
        """Say whether the map has no entries, without reading them."""
        return run(self._api.ask(self._is_empty_op(key)))

    def items(self, key: K, bounds: Bounds[U] | None = None, *, reverse: bool = False,
              limit: int | None = None) -> Generator[tuple[U, V | None]]:
        """Yield the entries in order. Bounds mean the same in both directions.

        With only a key, each page of 10,000 entries or 4 MiB is from one instant. Otherwise all of it is,
        unless a failover, split or merge interrupts it.
        """
        return each(self._items(key, bounds, reverse, limit))

    def watch(self, *, cursor: str | None = None, start: Start = "now",
              key_groups: range | None = None,
              keep_undecodable: bool = False) -> Generator[FeedPage[K, U, V]]:
        """Yield the pages of the change feed, as Value.watch does."""
        return each(
            self._watch(self._user_keys, self._values, cursor, start, key_groups, keep_undecodable))

    def remove_range(self, key: K, bounds: Bounds[U]) -> None:
        """Remove the entries whose user keys are within the bounds, atomically."""
        run(self._write(self.remove_range_op(key, bounds)))

    def put(self, key: K, user_key: U, value: V | None) -> None:
        """Add or replace one entry."""
        run(self._write(self.put_op(key, user_key, value)))

    def put_all(self, key: K, entries: Mapping[U, V | None]) -> None:
        """Add or replace the entries atomically. Other entries stay."""
        run(self._write(self.put_all_op(key, entries)))

    def remove(self, key: K, *user_keys: U) -> None:
        """Remove the entries atomically. One that is absent is no error."""
        run(self._write(self.remove_op(key, *user_keys)))


class Joiner[K, L, R](JoinerCore[K, L, R]):
    """Batches records by key and delivers each row once. One thread or task uses it at a time.

    After any error, also one from `emit`, repeat the call: it continues at the same row.
    If you rewind your source after a rollback, make a new Joiner.
    """

    def add(self, record: JoinRecord) -> None:
        """Take a record, after a flush if the batch is full or due. After an error it was not taken."""
        run(self._add(record))

    def flush(self) -> None:
        """Join the waiting records and deliver their rows. Call it at the end of the input."""
        run(self._flush())


class Join[K, L, R](JoinCore[K, L, R]):
    """Joins two streams of records by key, on the shards."""

    def joiner(self, emit: Callable[[JoinRow[K, L, R]], object], *, max_records: int = 1000,
               max_bytes: int = 1 << 20, max_delay: float = 0.01) -> Joiner[K, L, R]:
        """Return a Joiner that calls `emit` from add and flush. The limits do not change the rows."""
        return Joiner(self, emit, max_records, max_bytes, max_delay)

    def clear(self, key: K) -> None:
        """Remove the records and undelivered rows of a key. It retracts nothing. Flush first."""
        run(self._state._write(self._state.clear_op(key)))

    def prepare(self, record: JoinRecord) -> JoinWrite:
        """Return the write of a record for a batch of your own, such as an owner's."""
        return prepare(self, record)

    def deliver(self, emit: Callable[[JoinRow[K, L, R]], object], *writes: JoinWrite) -> None:
        """Emit and then remove the rows of committed writes, in order. One that was not applied has none.

        After an error call it again, which may repeat rows.
        """
        run(deliver(self, emit, writes))

    def recover(self, emit: Callable[[JoinRow[K, L, R]], object], *, key_groups: range | None = None) -> None:
        """Deliver and remove the rows that a crash has left. Nobody may join in the key groups meanwhile."""
        run(self._recover(emit, key_groups))


class _Timers[K](TimersCore[K]):
    def set(self, key: K, time: datetime) -> None:
        """Set a timer. A key has at most one for each namespace and time."""
        run(self._state._write(self.set_op(key, time)))

    def delete(self, key: K, time: datetime) -> None:
        """Delete the key's timer for this time, if it has one."""
        run(self._state._write(self.delete_op(key, time)))

    def consume(self, timer: Timer[K]) -> bool:
        """Delete a due timer, and say whether it was still as `due` returned it."""
        return run(self._consume(timer))

    def scan(self, *, key_groups: range | None = None,
             limit: int | None = None) -> Generator[Timer[K]]:
        """Yield the timers of all namespaces, due or not, by key group and time."""
        return each(self._scan(key_groups, limit))


class EventTimers[K](_Timers[K]):
    """Timers that are due when a worker's watermark reaches them."""

    def due(self, watermark: datetime | None, *, key_groups: range | None = None,
            limit: int = 1000) -> list[Timer[K]]:
        """Return timers at or before the watermark, of all namespaces and earliest first.

        It follows the client's earlier writes. A timer is returned until it is consumed. If more are due,
        shards and key groups share the page. None is due without a watermark.
        """
        return run(self._due_by(watermark, key_groups, limit))


class ProcessingTimers[K](_Timers[K]):
    """Timers that are due when their shard's clock reaches them."""

    def due(self, *, key_groups: range | None = None, limit: int = 1000,
            timeout: float | None = None) -> list[Timer[K]]:
        """Wait until timers are due, and return them as EventTimers.due does.

        After `timeout` seconds the list is empty. With 0 it asks once, and with None it waits for ever.
        """
        return run(self._due_within(timeout, key_groups, limit))


class Owner[K](OwnerCore[K]):
    """A worker's hold on some key groups of a job. Its writes to one that another has raise Fenced."""

    def batch(self) -> OwnedBatch:
        """Return an empty batch that applies only while this worker is the owner."""
        return OwnedBatch(self)

    def flush(self) -> None:
        """Give every key group the offsets of all records so far. Call it at the end of the input.

        If it returns, all batches with a position were applied, and the worker was still the owner.
        """
        run(flush_owner(self))

    def reload(self) -> None:
        """Read the stored positions after a batch has failed. No earlier batch applies afterwards."""
        run(self._reload())

    def declare_partitions(self, partitions: Mapping[str, range | None]) -> None:
        """Store for which key groups each partition has records; None means all. Call it before `offset`.

        Then no other key group holds its offset back, whoever takes over, and a record for another one is
        refused. A declared partition holds the watermark back until it has one or is idle. Repeating this
        changes nothing. It needs cluster version 5.
        """
        run(declare_partitions(self, partitions))

    def forget_partitions(self, *partitions: str) -> None:
        """Remove partitions from the owner's key groups, with their offsets, watermarks and declarations.

        Their records would apply again, so forget only what the source no longer gives to any worker.
        Unknown names are ignored. After an error, call reload and repeat it.
        """
        run(forget_partitions(self, partitions))

    def reset_partition(self, partition: str, offset: int) -> None:
        """Make an offset the next one of a partition in the owner's key groups, and remove its watermark.

        Records from there on apply even if they have before, and earlier ones never do. After an error,
        call reload and repeat it.
        """
        run(reset_partition(self, partition, offset))


class Job[K](JobCore[K]):
    """Has an owner and a source position for each key group."""

    def acquire(self, key_groups: range | None = None, *, label: str = "") -> Owner[K]:
        """Own some key groups, or all, and fence their previous owners. After an error, call it again."""
        return run(self._acquire(Owner, key_groups, label))

    def acquire_share(self, worker: int, workers: int) -> Owner[K]:
        """Acquire Client.share for one of so many workers, counted from 0."""
        return run(self._acquire_share(Owner, worker, workers))

    def owners(self, key_groups: range | None = None) -> list[GroupOwner]:
        """List the key groups that were ever acquired, in order."""
        return run(self._owners(key_groups))

    def partitions(self, key_groups: range | None = None) -> list[Partition]:
        """List the partitions that any of the key groups has stored, by name."""
        return run(self._partitions(key_groups))

    def watermark(self) -> datetime | None:
        """Return Owner.watermark for what all key groups have stored, or None until every worker has one."""
        return run(self._watermark())

    def advance_watermark(self) -> datetime | None:
        """Let the keyspace's states expire as far as is safe, and return that time if there is one yet.

        That is up to the watermark of this job and of the others that have any, and to just before the
        first event timer that is still set. Any worker may call it at any moment.
        """
        return run(self._advance_watermark())


class Keyspace[K](KeyspaceCore[K]):
    """States with one key type. Each method opens a state, and declares it if it is new.

    A `ttl` or `feed` replaces that of an existing state; without one the state keeps its own.
    """

    def value[V](self, name: str, values: Codec[V], *, ttl: TTL | None = None,
                 feed: Feed | None = None) -> Value[K, V]:
        """Open a state with one value per key."""
        return Value(*run(self._value(name, values, ttl, feed)), values, values)

    def list[V](self, name: str, elements: Codec[V], *, ttl: TTL | None = None,
                feed: Feed | None = None) -> List[K, V]:
        """Open a state with a list per key."""
        return List(*run(self._list(name, elements, ttl, feed)), elements)

    def map[U, V](self, name: str, user_keys: Codec[U], values: Codec[V], *, ttl: TTL | None = None,
                  feed: Feed | None = None) -> Map[K, U, V]:
        """Open a state with a map per key, ordered by user key."""
        return Map(*run(self._map(name, user_keys, values, ttl, feed)), user_keys, values)

    def reducing[V](self, name: str, function: str, elements: Codec[V], *, ttl: TTL | None = None,
                    feed: Feed | None = None) -> Fold[K, V, V]:
        """The functions are sum, min, max, first, last, concat, bit-and and bit-or."""
        return Fold(*run(self._reducing(name, function, elements, ttl, feed)), elements, elements)

    def aggregating[V, R](self, name: str, function: str, elements: Codec[V], result: Codec[R], *,
                          ttl: TTL | None = None, feed: Feed | None = None) -> Fold[K, V, R]:
        """The functions are count, sum, min, max, mean, variance, distinct, quantiles(q,...) and topk(k)."""
        return Fold(*run(self._aggregating(name, function, elements, result, ttl, feed)), elements, result)

    def job(self, name: str) -> Job[K]:
        """Open a job, whose workers own key groups and store their source positions."""
        return Job(*run(self._job(name)))

    def event_timers(self, name: str) -> EventTimers[K]:
        """Open timers that a worker's watermark makes due."""
        return EventTimers(*run(self._event_timers(name)))

    def processing_timers(self, name: str) -> ProcessingTimers[K]:
        """Open timers that the cluster's clocks make due."""
        return ProcessingTimers(*run(self._processing_timers(name)))

    def join[L, R](self, name: str, kind: str, left: Codec[L], right: Codec[R], *,
                   ttl: TTL | None = None) -> Join[K, L, R]:
        """The kinds are inner, left, right and full. Give all clients the same kind and codecs."""
        return Join(run(self._join(name, kind, left, right, ttl)), self._name, kind, left, right)

    def remove_feed(self, name: str) -> None:
        """Switch the change feed of a state off, and delete its changes."""
        run(self._remove_feed(name))

    def watermark(self) -> datetime | None:
        """Return the lowest watermark of any shard, or None while one has none."""
        return run(self._watermark())

    def key_group(self, key: K) -> int:
        """Return the group of a key. The keys of one group always share a shard."""
        return run(self._key_group(key))

    def advance_watermark(self, event_time: datetime) -> None:
        """Tell every shard that event time has reached this point. It is safe to repeat.

        It follows the batches that were started before, and the records that this client's Joiners hold.
        With several workers, use OwnedBatch.watermark and Job.advance_watermark. A time that a job of the
        keyspace with such watermarks has not reached raises PreconditionFailed.
        """
        run(self._advance_watermark(event_time))


class Mirror[K, V](MirrorCore[K, V]):
    """Reads make no network call, and never show a part of a write. Do not modify the values.

    They fail while the cluster refuses the mirror, for example because the map has other types now.
    An entry that does not fit the codec fails until it is corrected. Threads may share a mirror.
    """

    def wait_for_revision(self, revision: int, timeout: float | None = None) -> None:
        """Return once the mirror shows a revision, such as that of a write."""
        run(self._wait_for_revision(revision, timeout))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Broadcast[K, V](BroadcastCore[K, V]):
    """Writes return their revision. The value None is an entry that is present and null.

    Reads come from one node's memory and are never older than what this client has seen.
    With `linearizable` they also show every acknowledged write of other clients.
    """

    def put(self, key: K, value: V | None) -> int:
        """Add or replace one entry."""
        return run(self._put_all({key: value}))

    def put_all(self, entries: Mapping[K, V | None], *, replace: bool = False) -> int:
        """Write the entries atomically. With `replace`, remove all others."""
        return run(self._put_all(entries, replace))

    def remove(self, *keys: K) -> int:
        """Remove the entries atomically. One that is absent is no error."""
        return run(self._remove(keys))

    def clear(self) -> int:
        """Remove all entries atomically."""
        return run(self._put_all({}, replace=True))

    def get(self, key: K, *, linearizable: bool = False) -> V | None:
        """Return the entry's value, or None if it is absent or null."""
        return run(self._get(key, linearizable))

    def contains(self, key: K, *, linearizable: bool = False) -> bool:
        """Say whether the entry is present. A null one is."""
        return run(self._entry(key, linearizable)) is not None

    def entries(self, *, linearizable: bool = False) -> dict[K, V | None]:
        """Return the whole map at one revision."""
        return run(self._entries(linearizable))

    def watch(self, *,
              on_error: Callable[[Error], object] | None = None) -> Generator[Update[K, V]]:
        """Yield a full copy and then every write in order, across node failures.

        Another full copy follows a rollback, or comes if the reader falls too far behind.

        An error ends the watch, unless you give `on_error`. That is called instead, and the watch
        continues once the cause is gone. An entry that cannot be decoded then counts as removed.
        """
        return each(self._watch(on_error))

    def mirror(self) -> Mirror[K, V]:
        """Copy the map, and follow it in a thread until the mirror or the client is closed."""
        mirror = Mirror(self)
        run(mirror._open())
        return mirror


class OperatorList[V](OperatorListCore[V]):
    """A list for each subtask. Writes return their revision, and reads are linearizable."""

    def get(self, subtask: int) -> list[V]:
        """Return the list of a subtask."""
        return run(self._read(**self._address(subtask)))

    def all(self) -> list[V]:
        """Return the elements that a redistribution would share out now."""
        return run(self._read(all=True))

    def add(self, subtask: int, *elements: V) -> int:
        """Append the elements to the list of a subtask, atomically."""
        return run(self._write(nonkeyed_pb2.NON_KEYED_OP_ADD, subtask, elements))

    def update(self, subtask: int, elements: Iterable[V]) -> int:
        """Replace the list of a subtask."""
        return run(self._write(nonkeyed_pb2.NON_KEYED_OP_REPLACE, subtask, elements))

    def clear(self, subtask: int) -> int:
        """Empty the list of a subtask."""
        return run(self._write(nonkeyed_pb2.NON_KEYED_OP_REPLACE, subtask))

    def drop(self) -> int:
        """Remove the lists of all subtasks, and the declaration."""
        return run(self._write(nonkeyed_pb2.NON_KEYED_OP_DROP, 0))


class Pending(PendingCore):
    """A batch that is on its way."""

    def wait(self, timeout: float | None = None) -> Result:
        """Return the result if every part was applied. Otherwise raise an Error that has the result.

        At the timeout, which is the client's by default, parts that cannot have been applied are taken
        back. The others give OutcomeUnknown and stay open: call wait again for their result.
        """
        return run(self._wait(timeout))


class Batch(BatchCore):
    """Mutations of any states and keys. What belongs to one shard is applied as a whole.

    Parts for different shards succeed or fail separately. A batch is sent once.
    """

    def start(self) -> Pending:
        """Send the batch without waiting for its result. If this raises, nothing was sent.

        Batches that are started one after the other take effect in that order at each shard.
        """
        return Pending(self, run(self._start()))

    def commit(self) -> Result:
        """Start the batch and wait for it."""
        return run(self._commit())


class OwnedBatch(OwnedBatchCore, Batch):
    """A batch of an Owner. Its mutations must be in the owner's key groups."""


class ReadBatch(ReadBatchCore):
    """Queries of any states and keys. All shards are asked at once, each at an instant of its own.

    The queries of one shard are answered from one instant if they are at most 1,000 and their answers
    fit in 16 MiB.
    """

    def run(self) -> None:
        """Read. If queries fail this raises the first error, and the others have their answers."""
        run(self._run())


class Client:
    """A client of one cluster. Threads may share it. It connects at the first call.

    `endpoints` are gRPC addresses, as a list or separated by commas; one is enough.
    `certs_dir` turns on TLS; it is a directory from `keelctl certs client`.
    `timeout` bounds each call with its retries, in seconds.
    `direct` sends all keyed calls to the leaders of their shards, as batches and scans always are.
    `meter_provider` gets the client's metrics, in place of OpenTelemetry's global one.
    """

    def __init__(self, endpoints: str | Iterable[str], *, certs_dir: str | os.PathLike[str] | None = None,
                 timeout: float = 30.0, direct: bool = False,
                 meter_provider: MeterProvider | None = None) -> None:
        self._api = connect(endpoints, certs_dir, timeout, meter_provider, Waiter(), direct=direct)

    def keyspace[K](self, name: str, keys: Codec[K]) -> Keyspace[K]:
        """Return a handle for the states whose keys have this codec. It makes no network call."""
        return Keyspace(self._api, name, keys)

    def broadcast[K, V](self, name: str, keys: Codec[K], values: Codec[V]) -> Broadcast[K, V]:
        """Return a broadcast map. Its first write declares it."""
        return Broadcast(self._api, name, keys, values)

    def operator_list[V](self, name: str, elements: Codec[V], *, parallelism: int | None = None,
                         distribution: str = "split") -> OperatorList[V]:
        """Open an operator list. With a parallelism, declare it as split or union if it is new.

        Another parallelism than the list's redistributes it atomically, and earlier handles are refused.
        """
        info = run(open_operator_list(self._api, name, elements, parallelism, distribution))
        return OperatorList(self._api, info, elements)

    def commit(self, *mutations: state_pb2.Mutation,
               conditions: Iterable[state_pb2.Precondition] = ()) -> None:
        """Apply mutations of one key atomically, or raise PreconditionFailed."""
        run(commit_one_key(self._api, mutations, conditions))

    def batch(self) -> Batch:
        """Return an empty batch of writes."""
        return Batch(self._api)

    def read_batch(self) -> ReadBatch:
        """Return an empty batch of reads."""
        return ReadBatch(self._api)

    def flush(self, timeout: float | None = None) -> None:
        """Wait until all batches that were started so far are resolved. Each Pending has its result."""
        run(self._api.writer.flush(self._api.deadline(timeout)))

    def key_groups(self) -> int:
        """Return the number of key groups, which never changes."""
        return run(self._api.key_groups())

    def share(self, worker: int, workers: int) -> range:
        """Return the key groups of one of so many workers, counted from 0, as Flink divides them."""
        return run(share(self._api, worker, workers))

    def close(self) -> None:
        """Fail the calls and batches that are still open. It may be repeated, and called at any moment."""
        self._api.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
