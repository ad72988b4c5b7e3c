"""Cuts a batch into one part for each shard, and again when the shards change."""

from dataclasses import dataclass, field

from ._errors import Error, from_detail, refusal
from ._topology import Layout, Span
from ._wire import VARINT, tag
from .v1 import state_pb2 as pb

MAX_MUTATIONS = 10_000
_MAX_BYTES = 15 << 20
_MUTATION = tag(pb.WriteRequest.MUTATIONS_FIELD_NUMBER)

DIVIDED = refusal(
    "invalid_argument", "it is atomic, but its keys are in different shards; only keys of one key group "
    "always share a shard, so use one key or leave out atomic and the conditions", "batch")


@dataclass
class Content:
    """What a batch writes. It is never modified once it is cut."""

    mutations: list[bytes]  # encoded, without their ordinals
    groups: list[int]  # of the mutations
    # Encoded fields of WriteRequest that every part has: atomic, preconditions, ownership.
    common: bytes = b""
    indivisible: bool = False
    condition_groups: list[int] = field(default_factory=list)
    ordinals: list[int] | None = None  # of the mutations to send, if an owner skips some


class Part:
    """The mutations of a batch for one shard. They keep their ordinals however often it is cut."""

    __slots__ = ("content", "span", "ordinals", "encoded")

    def __init__(self, content: Content, span: Span, ordinals: list[int]) -> None:
        self.content, self.span, self.ordinals = content, span, ordinals
        pieces, mutations, varint = [content.common], content.mutations, VARINT
        for ordinal in ordinals:
            mutation, number = mutations[ordinal], varint[ordinal]
            pieces += _MUTATION, varint[len(mutation) + 1 + len(number)], mutation, b"\x08", number
        self.encoded = b"".join(pieces)

    def divided(self, layout: Layout) -> bool:
        """Say whether it is atomic and has keys in several shards."""
        return self.content.indivisible and _home(self.content, layout)[1]

    def recut(self, layout: Layout) -> list[Part]:
        """An atomic part goes whole to the shard of its lowest key group."""
        if self.content.indivisible:
            return [Part(self.content, _home(self.content, layout)[0], self.ordinals)]
        return [Part(self.content, *share) for share in layout.divide(self.content.groups, self.ordinals)]


def _home(content: Content, layout: Layout) -> tuple[Span, bool]:
    """Return the shard of the lowest key group, and whether any lies beyond it."""
    sent = content.groups if content.ordinals is None else [content.groups[n] for n in content.ordinals]
    groups = sent + content.condition_groups
    span = layout.find(min(groups))
    return span, max(groups) >= span.hi


def cut(content: Content, layout: Layout) -> list[Part]:
    ordinals = list(range(len(content.mutations))) if content.ordinals is None else content.ordinals
    if content.indivisible and (ordinals or content.condition_groups):
        span, divided = _home(content, layout)
        if divided:
            raise from_detail(DIVIDED)
        parts = [Part(content, span, ordinals)]
    else:
        parts = [Part(content, *share) for share in layout.divide(content.groups, ordinals)]
    for part in parts:
        if len(part.ordinals) > MAX_MUTATIONS or len(part.encoded) > _MAX_BYTES:
            raise Error("too_large", f"it has {len(part.ordinals)} mutations and {len(part.encoded)} bytes "
                        f"for one shard, which takes {MAX_MUTATIONS} mutations and 8 MiB of keys and "
                        "values at once; use smaller batches", "batch")
    return parts
