"""Ranges of key groups, and the queries that name them in place of a key."""

from datetime import datetime
from typing import NamedTuple

from ._api import Api
from ._errors import Error, invalid
from ._reader import Read
from ._router import Pace
from ._times import time_of
from ._waiting import Waiter
from .v1 import common_pb2
from .v1 import state_pb2 as pb

POLL_MS = 1000  # how long a shard holds a query for timers or changes


class GroupAnswer(NamedTuple):
    """An answer covers the first key groups that were asked for. The rest is in other shards."""

    answer: pb.Answer
    covered: range
    rest: range
    token: common_pb2.Token


async def checked_groups(api: Api, groups: range | None) -> range:
    count = await api.key_groups()
    if groups is None:
        return range(count)
    if not isinstance(groups, range) or groups.step != 1 or not 0 <= groups.start < groups.stop <= count:
        raise invalid(f"use a range(lo, hi) with 0 <= lo < hi <= {count}, not {groups!r}", "key_groups")
    return groups


async def share(api: Api, worker: int, workers: int) -> range:
    count = await api.key_groups()
    if type(workers) is not int or not 1 <= workers <= count:
        raise invalid(f"it is {workers!r}; use an int from 1 to {count}, the number of key groups", "workers")
    if type(worker) is not int or not 0 <= worker < workers:
        raise invalid(f"it is {worker!r}; number the workers from 0 to {workers - 1}", "worker")
    return range(-(-worker * count // workers), -(-(worker + 1) * count // workers))


def by_shard(api: Api, groups: range) -> list[range]:
    spans = api.router.topology.layout.spans
    return [part for span in spans if (part := range(max(span.lo, groups.start), min(span.hi, groups.stop)))]


async def ask_groups(api: Api, waiter: Waiter, query: pb.Query, groups: range, deadline: float,
                     wait_ms: int = 0, pace: Pace | None = None) -> GroupAnswer:
    """Ask the shard of the first key group. The router is ready."""
    where = pb.Query(key_groups=common_pb2.Range(lo=groups.start, hi=groups.stop))
    read = Read(api.router, waiter, [query.SerializeToString() + where.SerializeToString()], [groups.start],
                wait_ms, pace)
    await read.run(deadline + wait_ms / 1000)
    (answer,) = read.checked()
    end = answer.key_groups.hi
    advances = end > groups.start or end == groups.start and answer.next
    if read.token is None or not advances or end > groups.stop:
        raise Error("internal", "a node answered for other key groups")
    return GroupAnswer(answer, range(groups.start, end), range(end, groups.stop), read.token)


async def ask_each(api: Api, query: pb.Query, groups: range | None) -> list[GroupAnswer]:
    """Return the answers that cover the key groups, in order. All shards together have one timeout."""
    deadline = api.connection.deadline()
    rest, answers = await checked_groups(api, groups), []
    while rest:
        answers.append(await ask_groups(api, api.waiter, query, rest, deadline))
        rest = answers[-1].rest
    return answers


async def watermark_of(api: Api, state: int) -> datetime | None:
    """Return the event time of a state that every shard has reached."""
    replies = await ask_each(api, pb.Query(state=state, kind=pb.QUERY_KIND_WATERMARK), None)
    if not all(reply.answer.HasField("event_time_ms") for reply in replies):
        return None
    return time_of(min(reply.answer.event_time_ms for reply in replies))
