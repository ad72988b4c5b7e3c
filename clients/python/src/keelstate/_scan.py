"""Scans key groups in order, each at the shard that has it at the time."""

import threading
import time
from collections.abc import Generator, Sequence
from contextlib import closing

import grpc

from ._connection import ATTEMPT_SECONDS
from ._errors import from_detail, refusal
from ._fork import using_grpc
from ._interrupts import uninterrupted
from ._reader import read_again
from ._router import NO_REPLICA, Pace, Router
from ._topology import Route
from .v1 import common_pb2
from .v1 import state_pb2 as pb


class Broken(Exception):
    def __init__(self, why: common_pb2.ErrorDetail) -> None:
        self.why = why


def cursor_group(cursor: bytes, key_groups: int) -> int:
    """Version 1 of a cursor is the version, a tag, and a stored key, which starts with its group."""
    size = 1 if key_groups <= 128 else 2
    return int.from_bytes(cursor[2:2 + size], "big") if len(cursor) >= 2 + size and cursor[0] == 1 else -1


def stream(router: Router, route: Route, request: pb.ScanRequest,
           deadline: float | None = None) -> Generator[pb.ScanPage]:
    """Each page has the time of an attempt, and the first at most until `deadline`.

    What the consumer takes for its items does not count.
    """
    if not route.link:
        raise Broken(NO_REPLICA)
    with using_grpc():
        attempt = router.connection.attempt(None, route.link)
        try:
            call = attempt.stream("State/Scan", request, pb.ScanPage)
        except grpc.RpcError as e:
            raise Broken(router.connection.explain(e, attempt)) from None
        try:
            while True:
                left, deadline = (deadline or router.connection.deadline()) - time.monotonic(), None
                timer = threading.Timer(min(ATTEMPT_SECONDS, left), call.cancel)
                timer.daemon = True
                timer.start()
                try:
                    page = uninterrupted(lambda: next(call, None))
                finally:
                    timer.cancel()
                if page is None:
                    return
                router.connection.outage.answered()
                yield page
                router.connection.check_process()
        except grpc.RpcError as e:
            silent = refusal("deadline", f"{route.address} has sent no page in time")
            raise Broken(silent if call.cancelled() else router.connection.explain(e, attempt)) from None
        finally:
            call.cancel()


def scan(router: Router, request: pb.ScanRequest, lo: int,
         hi: int) -> Generator[Sequence[pb.ScanItem]]:
    """Yield pages. A broken stream is resumed after its last page, at a later instant.

    A rollback ends a scan that has begun, which would otherwise mix what was with what is.
    """
    with router.connection.metrics.call("scan"):
        yield from _pages(router, request, lo, hi)


def _pages(router: Router, request: pb.ScanRequest, lo: int,
           hi: int) -> Generator[Sequence[pb.ScanItem]]:
    connection = router.connection
    era, limited, begun = connection.eras.current, request.limit > 0, False
    pace, deadline = Pace("scan"), connection.deadline()
    refusers: set[str] = set()
    while lo < hi:
        with router.lock:
            route = router.route(lo)
        request.shard, request.epoch = route.span.shard, route.epoch
        request.range.lo, request.range.hi = lo, min(hi, route.span.hi)
        request.metadata_revision = connection.revision
        if not begun:
            request.incarnation = route.incarnation
        complete = False
        try:
            with closing(stream(router, route, request, deadline)) as pages:
                for page in pages:
                    begun, complete, request.cursor = True, not page.cursor, page.cursor
                    era.saw(request.incarnation)
                    connection.saw(barrier=page.token.barrier)
                    if limited and len(page.items) >= request.limit:
                        yield page.items[:request.limit]
                        return
                    if limited:
                        request.limit -= len(page.items)
                    yield page.items
                    pace, deadline = Pace("scan"), connection.deadline()
            complete = True
        except Broken as broken:
            why = broken.why
        if complete:
            lo, request.cursor, refusers = request.range.hi, b"", set()
            continue
        if lo <= (group := cursor_group(request.cursor, router.topology.layout.key_groups)) < hi:
            lo = group
        with router.lock:
            if not (read_again(router, route, why, refusers) or why.reason == "rolled_back" and not begun):
                router.refresh()
                raise from_detail(why)
            router.failed(route, why, pace)
        if time.monotonic() + (pause := pace.next()) >= deadline:
            raise from_detail(pace.expired())
        connection.pause(pause)
