"""The content with which the reader of a change feed begins.

A key group is read from one instant, and its changes follow from that instant's sequence. So a scan that
breaks is not resumed: its key group starts over, after a reset. So pages end between key groups where they
can, or a reader that often resumes would never get past one.
"""

import bisect
import time
from collections.abc import AsyncGenerator
from contextlib import aclosing

from ._api import Api
from ._cursor import Cursor, Phase, Run, Runs, groups_of, joined, replaced, rolled_back, within
from ._errors import from_detail, refusal
from ._feedstart import at_the_end
from ._reader import read_again
from ._router import Pace
from ._scan import Broken, cursor_group, stream
from ._waiting import Signal
from .v1 import common_pb2, jobs_pb2
from .v1 import state_pb2 as pb

_MAX_FAILURES = 20  # in a row, of the scan of one key group
_MAX_HELD_BYTES = 4 << 20  # how much of a key group's content may wait for the rest of it
_CHANGE_BYTES = 48  # what a change counts besides its data
_CUT_SHORT = refusal("unavailable", "the node has ended the scan before its last page")
_OPS = {common_pb2.STATE_KIND_LIST: jobs_pb2.CHANGE_OP_APPEND,
        common_pb2.STATE_KIND_MAP: jobs_pb2.CHANGE_OP_PUT}


async def read_content(api: Api, state: int, cursor: Cursor,
                       runs: Runs) -> AsyncGenerator[tuple[list[jobs_pb2.Change], Runs]]:
    """Yield pages with the place of their key groups after them, until none of `runs` lacks its content."""
    router, op = api.router, _OPS.get(api.declarations[state].kind, jobs_pb2.CHANGE_OP_SET)
    rest, pace, failures = groups_of(runs), Pace(), 0
    refusers: set[str] = set()
    while rest:
        with router.lock:
            span = router.route(rest.start).span
        begin, end = rest.start, min(rest.stop, span.hi)
        await at_the_end(api, state, cursor, range(begin, end))  # so the feed is older than the instant
        with router.lock:
            route = router.route(begin)
        if route.span != span:
            continue
        request = pb.ScanRequest(
            state=state, expiry=True, shard=span.shard, epoch=route.epoch, incarnation=cursor.incarnation,
            range=common_pb2.Range(lo=begin, hi=end), metadata_revision=api.connection.revision)
        changes = [jobs_pb2.Change(key_group=group) for run in within(runs, range(begin, end))
                   if run.phase == Phase.PARTIAL for group in range(run.lo, run.hi)]
        held = 0
        try:
            async with aclosing(api.waiter.iterate(stream(router, route, request))) as pages:
                async for page in pages:
                    new = [_change(op, item, page.token.sequence) for item in page.items]
                    done = end
                    if page.cursor:
                        done = max(cursor_group(page.cursor, router.topology.layout.key_groups), rest.start)
                    cut, then = len(new), Phase.PARTIAL
                    if done > rest.start:
                        cut, then = bisect.bisect_left(new, done, key=lambda c: c.key_group), Phase.UNREAD
                    changes += new[:cut]
                    if then == Phase.PARTIAL and (held := held + _size(new)) < _MAX_HELD_BYTES:
                        continue
                    part = joined([Run(rest.start, done, Phase.FOLLOWING, page.token.sequence),
                                   Run(done, min(done + 1, end), then),
                                   Run(done + 1, end, Phase.UNREAD)])
                    runs, rest = replaced(runs, part), range(done, rest.stop)
                    yield changes, part
                    changes, held = new[cut:], _size(new[cut:])
                    if done == end:
                        break
                else:
                    raise Broken(_CUT_SHORT)
        except Broken as broken:
            if broken.why.reason == "rolled_back":
                raise rolled_back() from None
            pace, failures = (Pace(), 0) if rest.start > begin else (pace, failures + 1)
            with router.lock:
                router.failed(route, broken.why, pace)
                if not read_again(router, route, broken.why, refusers) or failures > _MAX_FAILURES:
                    raise from_detail(broken.why) from None
            await api.waiter.wait(Signal(), time.monotonic() + pace.next())
        else:
            pace, failures = Pace(), 0


def _size(changes: list[jobs_pb2.Change]) -> int:
    return sum(_CHANGE_BYTES + c.ByteSize() for c in changes)


def _change(op: jobs_pb2.ChangeOp, item: pb.ScanItem, sequence: int) -> jobs_pb2.Change:
    entry = item.entry
    return jobs_pb2.Change(
        op=op, key_group=item.group, sequence=sequence, key=item.key, user_key=entry.user_key,
        namespace=item.namespace.value if item.HasField("namespace") else None, value=entry.value,
        null=entry.null, expires_ms=item.expires_ms if item.HasField("expires_ms") else None)
