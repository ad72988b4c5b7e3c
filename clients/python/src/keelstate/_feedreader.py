"""Reads a change feed from all shards at once."""

import dataclasses
import itertools
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, closing
from typing import NamedTuple

from ._api import Api
from ._cursor import Cursor, Phase, Runs, groups_of, replaced, within
from ._errors import Error, from_detail
from ._feedcontent import read_content
from ._feedstart import changes_query, first_cursor, position_after
from ._groups import POLL_MS, GroupAnswer, ask_groups, by_shard
from ._router import Pace
from ._tasks import Tasks
from .v1 import jobs_pb2

# How long a failing read of changes may be overdue before the reader says so, and how often it does.
_OUTAGE_SECONDS = 1.0


@dataclasses.dataclass(frozen=True)
class FeedOutage:
    """Key groups whose changes cannot be read at present. The reader keeps trying until its timeout."""

    key_groups: range
    shard: int
    error: Error


# The changes, whether the reader has caught up, the cursor after them, and the outages.
Page = tuple[Sequence[jobs_pb2.Change], bool, Cursor, list[FeedOutage]]


@dataclasses.dataclass(eq=False)
class _Poll:
    runs: Runs
    ended: bool  # its key groups were read to their end before, and have had no outage since
    overdue_at: float  # by FeedReader._now
    pace: Pace = dataclasses.field(default_factory=Pace)


class _Reply(NamedTuple):
    reply: GroupAnswer
    ended: bool


class FeedReader:
    """Each shard is read one page ahead, so a reader that is not consumed costs the cluster nothing."""

    _cursor: Cursor

    def __init__(self, api: Api, state: int, cursor: str | None, start: str,
                 key_groups: range | None) -> None:
        self._api, self._state = api, state
        self._given, self._start, self._key_groups = cursor, start, key_groups
        self._polls: Tasks[_Reply] = Tasks(api.waiter)
        self._open: set[_Poll] = set()
        self._behind = 0  # how many key groups were not read to their end since the start or their outage
        self._away = 0.0  # the seconds that the consumer has taken, in which no retry was made

    async def pages(self) -> AsyncGenerator[Page]:
        self._cursor = await first_cursor(self._api, self._state, self._given, self._start, self._key_groups)
        self._behind = len(groups_of(self._cursor.runs))
        if from_now := not self._given and self._start == "now":
            self._behind = 0
            yield [], True, self._cursor, []
        with closing(self._polls):
            async with aclosing(self._read(from_now)) as pages:
                async for changes in pages:
                    left, outages = time.monotonic(), self._outages()
                    yield changes, not self._behind, self._cursor, outages
                    self._away += time.monotonic() - left

    async def _read(self, ended: bool) -> AsyncGenerator[Sequence[jobs_pb2.Change]]:
        """Shards are scanned in turn, since each scan holds an instant open. The others are followed."""
        unread: list[Runs] = []
        for lacks, stretch in itertools.groupby(
                self._cursor.runs, lambda run: run.phase in (Phase.UNREAD, Phase.PARTIAL)):
            if lacks:
                unread += self._by_shard(tuple(stretch))
            else:
                self._follow(tuple(stretch), ended)
        for runs in unread:
            async with aclosing(read_content(self._api, self._state, self._cursor, runs)) as pages:
                async for changes, part in pages:
                    self._move(part)
                    yield changes
                    for _ in range(len(self._polls)):
                        if polled := await self._polls.next(0):
                            yield self._take(*polled)
            self._follow(within(self._cursor.runs, groups_of(runs)), False)
        while self._polls:
            if polled := await self._polls.next(time.monotonic() + _OUTAGE_SECONDS):
                yield self._take(*polled)
            elif self._outages():
                yield []

    def _now(self) -> float:
        """This clock stands still while the consumer has a page."""
        return time.monotonic() - self._away

    def _outages(self) -> list[FeedOutage]:
        """Their key groups must be read to their end again before the reader has caught up."""
        outages, now = [], self._now()
        for poll in self._open:
            if (why := poll.pace.why) is not None and now >= poll.overdue_at:
                groups = groups_of(poll.runs)
                if poll.ended:
                    poll.ended, self._behind = False, self._behind + len(groups)
                shard = self._api.router.topology.layout.find(groups.start).shard
                outages.append(FeedOutage(groups, shard, from_detail(why)))
        return sorted(outages, key=lambda outage: outage.key_groups.start)

    def _by_shard(self, runs: Runs) -> list[Runs]:
        return [within(runs, groups) for groups in by_shard(self._api, groups_of(runs))] if runs else []

    def _move(self, part: Runs) -> None:
        self._cursor = dataclasses.replace(self._cursor, runs=replaced(self._cursor.runs, part))

    def _follow(self, runs: Runs, ended: bool) -> None:
        for of_shard in self._by_shard(runs):
            self._polls.start(self._poll(of_shard, ended))

    async def _poll(self, runs: Runs, ended: bool) -> _Reply:
        cursor, groups = dataclasses.replace(self._cursor, runs=runs), groups_of(runs)
        query = changes_query(self._state, cursor, jobs_pb2.FEED_START_POSITION)
        deadline, wait_ms = self._api.connection.deadline() - self._away, POLL_MS if ended else 0
        self._open.add(poll := _Poll(runs, ended, self._now() + wait_ms / 1000 + _OUTAGE_SECONDS))
        try:
            while True:
                try:
                    reply = await ask_groups(self._api, self._polls.waiter, query, groups,
                                             deadline + self._away, wait_ms, poll.pace)
                    return _Reply(reply, poll.ended)
                except Error as e:
                    if e.reason != "deadline" or self._now() >= deadline:
                        raise
        finally:
            self._open.discard(poll)

    def _take(self, reply: GroupAnswer, ended: bool) -> Sequence[jobs_pb2.Change]:
        """Move the cursor past an answer, and ask for the next one."""
        runs = position_after(self._cursor, reply)
        self._move(runs)
        self._follow(within(self._cursor.runs, reply.rest), ended)
        if not ended and not reply.answer.more:
            ended, self._behind = True, self._behind - len(reply.covered)
        self._follow(runs, ended)
        return list(reply.answer.changes)
