"""The spans of docs/partition-ownership.md. internal/state/owner has the same rules in Go."""

import struct
from collections.abc import Iterable, Sequence
from itertools import chain, pairwise
from typing import NamedTuple

from ._api import Api
from ._errors import Error
from ._groups import ask_groups
from ._positions import MAX_GROUPS
from ._varints import Reader, numbers, sized
from .v1 import cluster_pb2
from .v1 import state_pb2 as pb

_VERSION = 1
_IDLE, _STARVED, _HAS_EPOCH, _HAS_TIMERS = 1, 2, 4, 8


class Span(NamedTuple):
    """How far some key groups have come in a partition. docs/formats/ownership.md has the fields."""

    lo: int = 0
    hi: int = 0
    stamp: int = 0
    next: int = 0
    watermark: int = 0
    reached: int = 0
    committed_ms: int = 0
    idle: bool = False
    starved: bool = False
    partition: str = ""
    source: str = ""
    label: str = ""
    epoch: int = 0
    timers: tuple[int, ...] = ()

    def encode(self) -> bytes:
        flags = self.idle * _IDLE | self.starved * _STARVED | bool(self.timers) * _HAS_TIMERS
        head = numbers(_VERSION, self.lo, self.hi, self.stamp, self.next, self.watermark, self.reached,
                       self.committed_ms, *((flags | _HAS_EPOCH, self.epoch) if self.epoch else (flags,)))
        if self.timers:
            head += sized(struct.pack(f">{len(self.timers)}I", *self.timers))
        return head + b"".join([sized(text.encode()) for text in (self.partition, self.source, self.label)])


Spans = dict[str, list[Span]]  # by partition


def parse_span(data: bytes) -> Span:
    reader = Reader(data)
    try:
        if (version := reader.number()) != _VERSION:
            raise Error("format_version", f"a span has version {version}; upgrade this client")
        lo, hi, stamp, offset, watermark, reached, committed_ms, flags = [reader.number() for _ in range(8)]
        if epoch := flags & _HAS_EPOCH and reader.number():
            flags -= _HAS_EPOCH
        if ids := reader.sized() if flags & _HAS_TIMERS else b"":
            flags -= _HAS_TIMERS
        timers = struct.unpack(f">{len(ids) // 4}I", ids)
        partition, source, label = [reader.sized().decode() for _ in range(3)]
        if reader.more or max(lo, hi) > MAX_GROUPS or flags > _IDLE | _STARVED:
            raise ValueError("a field is unknown or out of range")
    except (ValueError, struct.error) as e:
        raise Error("corrupt", f"a span cannot be read: {e}") from None
    return Span(lo, hi, stamp, offset, watermark, reached, committed_ms, bool(flags & _IDLE),
                bool(flags & _STARVED), partition, source, label, epoch, timers)


def tile(stored: Sequence[Span], cuts: Iterable[int], key_groups: int) -> tuple[list[Span], bool]:
    """Return spans that cover all key groups once, and say what the stored ones of a partition say.

    Each has the stamp of the span that it replaces. The flag reports a gap above a stored span.
    """
    stamps = {span.lo: span.stamp for span in stored}
    tiles, begun, lost = [], False, False
    for lo, hi in pairwise(sorted({0, key_groups, *cuts, *stamps, *(span.hi for span in stored)})):
        covering = [span for span in reversed(stored) if span.lo <= lo < span.hi]
        furthest = max(covering, key=lambda span: span.next, default=Span())
        tiles.append(furthest._replace(lo=lo, hi=hi, stamp=stamps.get(lo, 0)))
        lost, begun = lost or begun and not covering, begun or bool(covering)
    return tiles, lost


def lowest(stored: Sequence[Span], groups: range) -> Span:
    """Return the offset, watermark and idleness that some key groups have all reached in a partition."""
    tiles = [t for t in tile(stored, (), groups.stop)[0] if groups.start < t.hi and t.lo < groups.stop]
    return Span(next=min(t.next for t in tiles), watermark=min(t.watermark for t in tiles),
                idle=all(t.idle for t in tiles))


def job_watermark(spans: Spans, key_groups: int) -> int:
    """Return the one that all key groups have stored."""
    highest: dict[tuple[int, int], int] = {}
    for span in chain.from_iterable(spans.values()):
        highest[span.lo, span.hi] = max(span.reached, highest.get((span.lo, span.hi), 0))
    return lowest([Span(lo, hi, next=ms) for (lo, hi), ms in highest.items()], range(key_groups)).next


async def knows_spans(api: Api, deadline: float) -> bool:
    """Say whether the cluster is at version 5. Before that, some nodes may not know the query."""
    if (await api.router.ready(api.waiter, deadline)).cluster_version >= 5:
        return True
    request = cluster_pb2.GetTopologyRequest(min_revision=api.connection.revision)
    topology = await api.call("Cluster/GetTopology", request, cluster_pb2.Topology, deadline=deadline)
    api.router.learn(topology)
    return topology.cluster_version >= 5


async def stored_spans(api: Api, job: int, deadline: float) -> Spans:
    """Read those of a job, from the first key group to the last."""
    spans: Spans = {}
    if await knows_spans(api, deadline):
        query, rest = pb.Query(state=job, kind=pb.QUERY_KIND_SPANS), range(await api.key_groups())
        incarnation = 0
        while rest:
            reply = await ask_groups(api, api.waiter, query, rest, deadline)
            if spans and reply.token.incarnation != incarnation:  # a mixture could seem to have a gap
                return await stored_spans(api, job, deadline)
            for span in map(parse_span, reply.answer.elements):
                spans.setdefault(span.partition, []).append(span)
            rest, query.cursor, incarnation = reply.rest, reply.answer.next, reply.token.incarnation
    return spans
