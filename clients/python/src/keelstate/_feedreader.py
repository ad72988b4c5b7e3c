"""Reads a change feed from all shards at once."""

import dataclasses
import itertools
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, closing
from typing import NamedTuple

from ._api import Api
from ._cursor import Cursor, Phase, Run, Runs, groups_of, joined, replaced, rolled_back, within
from ._errors import Error
from ._feedcontent import read_content
from ._feedstart import changes_query, first_cursor
from ._groups import POLL_MS, GroupAnswer, ask_groups, by_shard
from ._tasks import Tasks
from .v1 import jobs_pb2

# The changes, whether the reader has caught up, and the cursor after them.
Page = tuple[Sequence[jobs_pb2.Change], bool, Cursor]


class _Reply(NamedTuple):
    reply: GroupAnswer
    ended: bool  # its key groups were read to their end before


class FeedReader:
    """Each shard is read one page ahead, so a reader that is not consumed costs the cluster nothing."""

    _cursor: Cursor

    def __init__(self, api: Api, state: int, cursor: str | None, start: str,
                 key_groups: range | None) -> None:
        self._api, self._state = api, state
        self._given, self._start, self._key_groups = cursor, start, key_groups
        self._polls: Tasks[_Reply] = Tasks(api.waiter)
        self._behind = 0  # how many key groups were never read to their end
        self._away = 0.0  # the seconds that the consumer has taken, in which no retry was made

    async def pages(self) -> AsyncGenerator[Page, None]:
        self._cursor = await first_cursor(self._api, self._state, self._given, self._start, self._key_groups)
        self._behind = len(groups_of(self._cursor.runs))
        if from_now := not self._given and self._start == "now":
            self._behind = 0
            yield [], True, self._cursor
        with closing(self._polls):
            async with aclosing(self._read(from_now)) as pages:
                async for changes in pages:
                    left = time.monotonic()
                    yield changes, not self._behind, self._cursor
                    self._away += time.monotonic() - left

    async def _read(self, ended: bool) -> AsyncGenerator[Sequence[jobs_pb2.Change], None]:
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
        while polled := await self._polls.next():
            yield self._take(*polled)

    def _by_shard(self, runs: Runs) -> list[Runs]:
        return [within(runs, groups) for groups in by_shard(self._api, groups_of(runs))] if runs else []

    def _move(self, part: Runs) -> None:
        self._cursor = dataclasses.replace(self._cursor, runs=replaced(self._cursor.runs, part))

    def _follow(self, runs: Runs, ended: bool) -> None:
        for of_shard in self._by_shard(runs):
            for _, stretch in itertools.groupby(of_shard, lambda run: run.phase):
                self._polls.start(self._poll(tuple(stretch), ended))

    async def _poll(self, runs: Runs, ended: bool) -> _Reply:
        start = jobs_pb2.FEED_START_OLDEST if runs[0].phase == Phase.OLDEST else jobs_pb2.FEED_START_POSITION
        query = changes_query(self._state, dataclasses.replace(self._cursor, runs=runs), start)
        deadline = self._api.connection.deadline() - self._away
        while True:
            try:
                return _Reply(await ask_groups(self._api, self._polls.waiter, query, groups_of(runs),
                                               deadline + self._away, POLL_MS if ended else 0), ended)
            except Error as e:
                if e.reason != "deadline" or time.monotonic() >= deadline + self._away:
                    raise

    def _take(self, reply: GroupAnswer, ended: bool) -> Sequence[jobs_pb2.Change]:
        """Move the cursor past an answer, and ask for the next one."""
        if reply.token.incarnation != self._cursor.incarnation:
            raise rolled_back()
        runs = joined(Run(run.key_groups.lo, run.key_groups.hi, Phase.FOLLOWING, run.sequence)
                      for run in reply.answer.feed_position.runs)
        if not runs or groups_of(runs) != reply.covered:
            raise Error("internal", "a node answered without a position in the feed")
        self._move(runs)
        self._follow(within(self._cursor.runs, reply.rest), ended)
        if not ended and not reply.answer.more:
            ended, self._behind = True, self._behind - len(reply.covered)
        self._follow(runs, ended)
        return list(reply.answer.changes)
