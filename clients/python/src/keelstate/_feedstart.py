"""Finds a state's change feed, and the cursor that a reader begins with."""

import dataclasses

from ._api import Api
from ._cursor import (Cursor, Phase, Run, Runs, expired, groups_of, joined, parse_cursor, replaced,
                      rolled_back, within)
from ._errors import Error, PreconditionFailed, invalid
from ._groups import GroupAnswer, ask_each, checked_groups
from .v1 import cluster_pb2, common_pb2, jobs_pb2
from .v1 import state_pb2 as pb

_CHANGES_PER_PAGE = 10_000  # the most that a shard gives; its bytes usually end a page first


def changes_query(state: int, cursor: Cursor, start: jobs_pb2.FeedStart) -> pb.Query:
    runs = [jobs_pb2.FeedRun(key_groups=common_pb2.Range(lo=run.lo, hi=run.hi), sequence=run.sequence)
            for run in cursor.runs]
    position = jobs_pb2.FeedPosition(
        cluster_id=cursor.cluster.decode(), incarnation=cursor.incarnation, feed=cursor.feed, runs=runs)
    return pb.Query(state=state, kind=pb.QUERY_KIND_CHANGES, feed_start=start, feed_position=position,
                    limit=_CHANGES_PER_PAGE)


async def at_the_end(api: Api, state: int, cursor: Cursor, groups: range) -> Cursor:
    """Return the cursor after all changes so far. The leaders have logged the feed when this returns."""
    asked = dataclasses.replace(cursor, runs=(Run(groups.start, groups.stop, Phase.FOLLOWING),))
    replies = await ask_each(api, changes_query(state, asked, jobs_pb2.FEED_START_NOW), groups)
    if any(reply.token.incarnation != cursor.incarnation for reply in replies):
        raise rolled_back()
    return dataclasses.replace(cursor, runs=joined(
        Run(reply.covered.start, reply.covered.stop, Phase.FOLLOWING, reply.token.sequence)
        for reply in replies))


def position_after(cursor: Cursor, reply: GroupAnswer) -> Runs:
    if reply.token.incarnation != cursor.incarnation:
        raise rolled_back()
    runs = joined(Run(run.key_groups.lo, run.key_groups.hi, Phase.FOLLOWING, run.sequence)
                  for run in reply.answer.feed_position.runs)
    if not runs or groups_of(runs) != reply.covered:
        raise Error("internal", "a node answered without a position in the feed")
    return runs


async def _fix_oldest(api: Api, state: int, cursor: Cursor) -> Cursor:
    """Give a sequence to the key groups that start at their oldest change.

    Without one, a cursor could not tell that the retention has removed changes since.
    """
    runs = cursor.runs
    for run in cursor.runs:
        if run.phase != Phase.OLDEST:
            continue
        query = changes_query(state, dataclasses.replace(cursor, runs=(run,)), jobs_pb2.FEED_START_OLDEST)
        query.limit = 1
        for reply in await ask_each(api, query, range(run.lo, run.hi)):
            runs = replaced(runs, position_after(cursor, reply))
            # The changes that came along are read again.
            for group, first in {c.key_group: c.sequence for c in reversed(reply.answer.changes)}.items():
                runs = replaced(runs, (Run(group, group + 1, Phase.FOLLOWING, first - 1),))
    return dataclasses.replace(cursor, runs=runs)


async def first_cursor(api: Api, state: int, text: str | None, start: str,
                       key_groups: range | None) -> Cursor:
    if start not in ("now", "oldest", "content"):
        raise invalid(f'use "now", "oldest" or "content", not {start!r}; a cursor goes in `cursor`', "start")
    if text == "":
        raise invalid("it is empty; use the cursor of a page, or None to begin at `start`", "cursor")
    given = None if text is None else parse_cursor(text)
    groups, current = await checked_groups(api, key_groups), await _current(api, state)
    if given:
        return await _fix_oldest(api, state, _resumed(given, current, groups, key_groups is None))
    if not current.feed:
        raise PreconditionFailed("precondition_failed", "the state has no change feed; open it with "
                                 "feed=keelstate.Feed(), or see keelctl state declare --feed", "feed")
    if start == "now":
        return await at_the_end(api, state, current, groups)
    phase = Phase.OLDEST if start == "oldest" else Phase.UNREAD
    runs = (Run(groups.start, groups.stop, phase),)
    return await _fix_oldest(api, state, dataclasses.replace(current, runs=runs))


async def _current(api: Api, state: int) -> Cursor:
    """Return a cursor without runs. The feed may be newer than the handle."""
    listing = cluster_pb2.ListStatesRequest(keyspace=api.declarations[state].keyspace)
    states = await api.call("Cluster/ListStates", listing, cluster_pb2.ListStatesResponse)
    api.connection.saw(revision=states.revision)
    feed = next((d.feed.id for d in states.declarations if d.id == state), None)
    if feed is None:
        raise Error("undeclared_state", "it was dropped; open it again", "state")
    since = cluster_pb2.GetTopologyRequest(min_revision=api.connection.revision)
    topology = await api.call("Cluster/GetTopology", since, cluster_pb2.Topology)
    api.router.learn(topology)
    return Cursor(topology.cluster_id.encode(), topology.incarnation, feed)


def _resumed(given: Cursor, current: Cursor, groups: range, whole: bool) -> Cursor:
    has = groups_of(given.runs)
    if given.cluster != current.cluster or whole and has.stop > groups.stop:
        raise invalid("it is of another cluster; check the endpoints, or after a restore start again with "
                      "the current content", "cursor")
    if given.feed != current.feed or not given.feed:
        raise expired("the feed was switched off since, or the cursor is of another state")
    if given.incarnation != current.incarnation:
        raise rolled_back()
    if not whole and not has.start <= groups.start < groups.stop <= has.stop:
        raise invalid(f"the cursor is of {has}; read the others with their own cursor", "key_groups")
    return dataclasses.replace(given, runs=within(given.runs, groups))
