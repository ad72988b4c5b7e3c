"""The logic of timers. See docs/timers.md."""

import copy
import math
import reprlib
import time
from collections import Counter
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from typing import Self

from ._api import Api
from ._codecs import INT64, Codec
from ._errors import PreconditionFailed, invalid
from ._groups import POLL_MS, GroupAnswer, ask_groups, by_shard, checked_groups
from ._operations import Mutations
from ._states import StateCore, columns, namespace_of
from ._steps import one_timeout
from ._tasks import Tasks
from ._times import LAST_MS, MILLISECOND, since_1970, time_of, timer_ms
from ._wire import VARINT
from .v1 import jobs_pb2
from .v1 import state_pb2 as pb

_MAX_DUE = 10_000
_SLOW_SHARD_SECONDS = 0.25  # how long due timers wait for those of other shards
_TIME_FIELD = VARINT[pb.Mutation.TIME_MS_FIELD_NUMBER << 3]


@dataclass(frozen=True)
class Timer[K]:
    """An element of a set of timers. Its version changes whenever it is set again."""

    key: K
    namespace: bytes | None
    time: datetime
    key_group: int
    version: int


def _share_page(answers: list[Sequence[jobs_pb2.Timer]], limit: int) -> list[jobs_pb2.Timer]:
    """Choose timers from the answers of shards. These take turns, and so do the key groups of each."""
    def by_turn(queue: list[tuple[int, jobs_pb2.Timer]]) -> list[jobs_pb2.Timer]:
        return [timer for _, timer in sorted(queue, key=lambda queued: (queued[0], queued[1].time_ms))]

    of_all: list[tuple[int, jobs_pb2.Timer]] = []
    turns: Counter[int] = Counter()
    for answer in answers:
        of_shard = []
        for timer in answer:
            turns[timer.key_group] += 1
            of_shard.append((turns[timer.key_group], timer))
        of_all += enumerate(by_turn(of_shard))
    return sorted(by_turn(of_all)[:limit], key=lambda timer: timer.time_ms)


class TimersCore[K]:
    def __init__(self, api: Api, state: int, keys: Codec[K]) -> None:
        self._api = api
        self._state: StateCore[K, int, int] = StateCore(api, state, keys, INT64)

    def namespace(self, name: str | bytes | None) -> Self:
        """Return a handle that sets and deletes timers in a namespace."""
        handle = copy.copy(self)
        handle._state = self._state.namespace(name)
        return handle

    def set_op(self, key: K, time: datetime) -> pb.Mutation:
        """A key and namespace have one timer per millisecond. Finer times are rounded up."""
        return self._state._mutation(pb.MUTATION_OP_TIMER_SET, key, time_ms=timer_ms(time))

    def set_many_op(self, pairs: Mapping[K, datetime] | Iterable[tuple[K, datetime]]) -> Mutations:
        """Set a timer for each pair of key and time."""
        keys, times = columns(pairs, "key", "time")
        return self._state._mutations(
            pb.MUTATION_OP_TIMER_SET, keys, [_TIME_FIELD + VARINT[timer_ms(when)] for when in times])

    def delete_op(self, key: K, time: datetime) -> pb.Mutation:
        """Delete a timer if it is set."""
        return self._state._mutation(pb.MUTATION_OP_TIMER_DELETE, key, time_ms=timer_ms(time))

    def consume_op(self, timer: Timer[K]) -> pb.Mutation:
        """Delete a due timer. If it is gone or was set again, its shard raises PreconditionFailed.

        So what the same batch does in the timer's key group happens once.
        """
        if not isinstance(timer, Timer):
            raise invalid(f"use a timer that due has returned, not {reprlib.repr(timer)}", "timer")
        return self._state.namespace(timer.namespace)._mutation(
            pb.MUTATION_OP_TIMER_CONSUME, timer.key, time_ms=timer_ms(timer.time), version=timer.version)

    async def _consume(self, timer: Timer[K]) -> bool:
        try:
            await self._state._write(self.consume_op(timer))
        except PreconditionFailed:
            return False
        return True

    def _scan(self, key_groups: range | None, limit: int | None) -> AsyncGenerator[Iterable[Timer[K]]]:
        def decode(item: pb.ScanItem) -> Timer[K]:
            return Timer(self._state._keys.decode(item.key), namespace_of(item),
                         time_of(INT64.decode(item.entry.value)), item.group, item.entry.version)

        return self._state._scan(decode, key_groups, True, limit)

    @one_timeout
    async def _due_by(self, watermark: datetime | None, key_groups: range | None,
                      limit: int) -> list[Timer[K]]:
        ms = -1 if watermark is None else since_1970(watermark, "watermark") // MILLISECOND
        query, groups = self._query(limit), await checked_groups(self._api, key_groups)
        if ms < 0:  # such as before the first record
            return []
        query.watermark_ms = min(ms, LAST_MS)
        return await self._due(query, groups, 0)

    async def _due_within(self, timeout: float | None, key_groups: range | None,
                          limit: int) -> list[Timer[K]]:
        if timeout is not None and not (isinstance(timeout, (int, float)) and timeout >= 0):
            raise invalid(f"use seconds from 0, or None to wait for ever, not {timeout!r}", "timeout")
        until = math.inf if timeout is None else time.monotonic() + timeout
        return await self._due(self._query(limit), await checked_groups(self._api, key_groups), until)

    def _query(self, limit: int) -> pb.Query:
        if type(limit) is not int or not 1 <= limit <= _MAX_DUE:
            raise invalid(f"it is {limit!r}; use 1 to {_MAX_DUE}", "limit")
        return pb.Query(state=self._state._id, kind=pb.QUERY_KIND_DUE_TIMERS, limit=limit)

    async def _due(self, query: pb.Query, groups: range, until: float) -> list[Timer[K]]:
        """Ask all shards at once. If none has a timer, let them wait for one."""
        api = self._api
        await api.writer.flush(api.connection.deadline(), groups)
        tasks: Tasks[GroupAnswer] = Tasks(api.waiter)
        found: list[Sequence[jobs_pb2.Timer]] = []  # by shard

        def ask(some: range, wait_ms: int) -> None:
            for part in by_shard(api, some):
                tasks.start(ask_groups(api, tasks.waiter, query, part, api.connection.deadline(), wait_ms))

        with closing(tasks):
            ask(groups, 0)
            enough = math.inf
            while reply := await tasks.next(enough):
                found += filter(None, [reply.answer.timers])
                ask(reply.rest, 0)
                if found:
                    enough = min(enough, time.monotonic() + _SLOW_SHARD_SECONDS)
            idle = groups
            while not found and time.monotonic() < until:
                ask(idle, POLL_MS)
                if reply := await tasks.next(until):
                    found += filter(None, [reply.answer.timers])
                    idle = range(reply.covered.start, reply.rest.stop)
                else:
                    break
        decode = self._state._keys.decode
        return [Timer(decode(t.key), t.namespace if t.HasField("namespace") else None, time_of(t.time_ms),
                      t.key_group, t.version) for t in _share_page(found, query.limit)]
