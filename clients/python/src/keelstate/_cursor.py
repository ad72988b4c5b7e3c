"""The cursor of a change feed, as in docs/formats/change-feed.md."""

import base64
import re
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from ._errors import CursorExpired, Error, invalid
from ._varints import Reader, numbers, sized

_PREFIX = "kf1_"
_MAX_GROUPS = 32768
_MAX_CHARACTERS = 1 << 20
_CHECKSUM_BYTES = 4


class Phase(IntEnum):
    """What a reader lacks of some key groups."""

    FOLLOWING = 0  # the changes after a sequence
    UNREAD = 1  # the content
    PARTIAL = 2  # the content, of which it must discard what it has
    OLDEST = 3  # all changes that are retained


class Run(NamedTuple):
    lo: int
    hi: int
    phase: Phase
    sequence: int = 0


Runs = tuple[Run, ...]  # ascending and without holes


def joined(runs: Iterable[Run]) -> Runs:
    """Leave out empty runs, and unite neighbours that are at the same place."""
    out: list[Run] = []
    for run in runs:
        if run.lo >= run.hi:
            continue
        if out and out[-1][2:] == run[2:]:
            run = run._replace(lo=out.pop().lo)
        out.append(run)
    return tuple(out)


def within(runs: Runs, groups: range) -> Runs:
    return joined(Run(max(lo, groups.start), min(hi, groups.stop), phase, at) for lo, hi, phase, at in runs)


def replaced(runs: Runs, part: Runs) -> Runs:
    return joined(within(runs, range(part[0].lo)) + part + within(runs, range(part[-1].hi, _MAX_GROUPS)))


def groups_of(runs: Runs) -> range:
    return range(runs[0].lo, runs[-1].hi)


@dataclass(frozen=True)
class Cursor:
    cluster: bytes
    incarnation: int
    feed: int
    runs: Runs = ()

    def __str__(self) -> str:
        body = sized(self.cluster) + numbers(self.incarnation, self.feed, self.runs[0].lo)
        body += b"".join(numbers(run.hi - run.lo, int(run.phase), run.sequence) for run in self.runs)
        body += zlib.crc32(body).to_bytes(_CHECKSUM_BYTES, "big")
        return _PREFIX + base64.urlsafe_b64encode(body).decode().rstrip("=")


def parse_cursor(text: str) -> Cursor:
    """Read a cursor with any white space around it."""
    if not isinstance(text, str):
        raise invalid(f"use the str of FeedPage.cursor, not a {type(text).__name__}", "cursor")
    text = text.removeprefix("\ufeff").strip()
    if re.match(r"kf[2-9]_", text):
        raise Error("unsupported", "a newer client has made it; upgrade this one", "cursor")
    try:
        # Encoding it again checks the prefix and the checksum, and that there is no other text for it.
        if len(text) <= _MAX_CHARACTERS and str(cursor := _decode(text[len(_PREFIX):])) == text:
            return cursor
    except ValueError:
        pass
    raise invalid("it is damaged or not a cursor of a change feed; pass a whole cursor as the feed gave it",
                  "cursor")


def _decode(body: str) -> Cursor:
    reader = Reader(base64.urlsafe_b64decode(body + "=" * (-len(body) % 4))[:-_CHECKSUM_BYTES])
    cluster, incarnation, feed, lo = reader.sized(), reader.number(), reader.number(), reader.number()
    runs = []
    while reader.more:
        run = Run(lo, lo + reader.number(), Phase(reader.number()), reader.number())
        if not lo < run.hi <= _MAX_GROUPS or run.phase != Phase.FOLLOWING and run.sequence:
            raise ValueError("a run is malformed")
        runs.append(run)
        lo = run.hi
    if not runs or feed >> 32:
        raise ValueError("the header is malformed")
    return Cursor(cluster, incarnation, feed, joined(runs))


def expired(why: str) -> CursorExpired:
    return CursorExpired("cursor_expired", why + "; start again with the current content", "cursor")


def rolled_back() -> CursorExpired:
    return expired("the cluster was rolled back or recovered since")
