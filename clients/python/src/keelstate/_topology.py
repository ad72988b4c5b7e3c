"""The shards of a cluster and their nodes, as one answer of GetTopology has them."""

from typing import NamedTuple

from ._errors import Error
from ._link import Link
from .v1 import cluster_pb2


class Span(NamedTuple):
    """A shard with its half-open range of key groups."""

    shard: int
    lo: int
    hi: int


class Layout:
    """Which shard has which key group. Only splits, merges and rollbacks change it."""

    def __init__(self, spans: list[Span], key_groups: int) -> None:
        if [0, *(s.hi for s in spans)] != [*(s.lo for s in spans), key_groups]:
            raise Error("internal", f"the shards {spans} do not cover the {key_groups} key groups")
        self.spans, self.key_groups = spans, key_groups
        self._index = [i for i, span in enumerate(spans) for _ in range(span.lo, span.hi)]

    def find(self, group: int) -> Span:
        return self.spans[self._index[group]]

    def groups(self, hashes: list[int]) -> list[int]:
        """A number below that of the key groups is its own group, so it addresses one without a key."""
        count = self.key_groups
        return [h % count for h in hashes]

    def divide(self, groups: list[int], positions: range | list[int]) -> list[tuple[Span, list[int]]]:
        """Sort some positions in `groups` by shard. Each shard's stay in order."""
        if len(positions) == 1 or len(self.spans) == 1 and positions:
            return [(self.find(groups[positions[0]]), list(positions))]
        index = self._index
        shares: list[list[int]] = [[] for _ in self.spans]
        for position in positions:
            shares[index[groups[position]]].append(position)
        return [(span, share) for span, share in zip(self.spans, shares) if share]


class Topology:
    """It is never modified. It shares the Layout of its predecessor if that is the same."""

    def __init__(self, answer: cluster_pb2.Topology, previous: Topology | None) -> None:
        self.revision, self.incarnation = answer.revision, answer.incarnation
        self.cluster_version = answer.cluster_version
        self.addresses = {
            n.id: n.grpc_address for n in answer.nodes if n.grpc_address and n.state != "removed"}
        self.epochs = {s.id: s.epoch for s in answer.shards}
        self.replicas = {
            s.id: [r.node for r in s.replicas if r.node in self.addresses] for s in answer.shards}
        spans = sorted((Span(s.id, s.range.lo, s.range.hi) for s in answer.shards), key=lambda s: s.lo)
        self.layout: Layout = (
            previous.layout if previous and previous.layout.spans == spans
            else Layout(spans, answer.key_groups))


class Route(NamedTuple):
    """Where one attempt goes. It has no link if no replica has an address."""

    span: Span
    epoch: int
    incarnation: int
    node: str
    link: Link | None
    on_trial: bool  # the node's first search had not ended

    @property
    def address(self) -> str:
        return str(self.link.path) if self.link else ""
