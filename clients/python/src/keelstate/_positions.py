"""What a job stores for a key group, and the offsets of docs/formats/ownership.md."""

from typing import NamedTuple

from ._errors import Error, invalid
from ._times import LAST_MS
from ._varints import Reader, numbers, sized

_MAGIC = b"KSO"
# The first has only offsets. It is written whenever it suffices, because released clients read no other.
_PLAIN, _MARKED = 1, 2
_HAS_WATERMARK, _IS_IDLE, _HAS_SCOPE = 1, 2, 4
_MAX_BYTES = 4096
MAX_GROUPS = 32768  # ends the scope of a partition that was declared for all key groups


class Entry(NamedTuple):
    """How far a key group has come in one partition of a source."""

    next: int = 0  # the first offset that it lacks
    watermark: int = 0  # milliseconds since 1970 plus 1, or 0 before the first one
    idle: bool = False
    scope: range | None = None  # the key groups that the partition was declared for


NOTHING = Entry()
Entries = dict[str, Entry]  # by partition; none is NOTHING


def admits(scope: range | None, group: int) -> bool:
    return scope is None or group in scope


def encode_entries(entries: Entries) -> bytes:
    marked = any(e.watermark or e.idle or e.scope for e in entries.values())
    return _MAGIC + numbers(_MARKED if marked else _PLAIN) + b"".join(
        sized(name.encode()) + numbers(entry.next) + (_marks(entry) if marked else b"")
        for name, entry in sorted(entries.items()))


def _marks(entry: Entry) -> bytes:
    flags, fields = _IS_IDLE if entry.idle else 0, b""
    if entry.watermark:
        flags, fields = flags | _HAS_WATERMARK, numbers(entry.watermark - 1)
    if entry.scope:
        flags, fields = flags | _HAS_SCOPE, fields + numbers(entry.scope.start, entry.scope.stop)
    return numbers(flags) + fields


def _read_entry(reader: Reader, version: int) -> Entry:
    offset, flags = reader.number(), reader.number() if version == _MARKED else 0
    entry = Entry(offset, reader.number() + 1 if flags & _HAS_WATERMARK else 0, bool(flags & _IS_IDLE),
                  range(reader.number(), reader.number()) if flags & _HAS_SCOPE else None)
    if entry == NOTHING or entry.watermark > LAST_MS + 1 or entry.scope and entry.scope.stop > MAX_GROUPS:
        raise ValueError("a partition is malformed")
    return entry


def parse_entries(position: bytes) -> Entries:
    entries: Entries = {}
    if not position:
        return entries
    try:
        if position.startswith(_MAGIC):
            reader = Reader(position[len(_MAGIC):])
            if (version := reader.number()) not in (_PLAIN, _MARKED):
                raise Error("format_version", f"the offsets are of version {version}; upgrade this client",
                            "position")
            while reader.more:
                partition = reader.sized().decode()
                entries[partition] = _read_entry(reader, version)
            if encode_entries(entries) == position:  # this checks the order, the flags and the version
                return entries
    except ValueError:
        pass
    raise invalid("the job's stored positions are not offsets; keep using set_position, "
                  "or use another job name", "position")


def after(stored: Entries, read: Entries, group: int) -> Entries:
    """Return the position of a key group that has all that its owner has read."""
    out = dict(stored)
    for name, new in read.items():
        if admits(new.scope, group):
            old = stored.get(name, NOTHING)
            out[name] = Entry(max(old.next, new.next), max(old.watermark, new.watermark), new.idle, new.scope)
    return out


def check_size(position: bytes) -> None:
    if len(position) > _MAX_BYTES:
        raise Error("too_large", f"it has {len(position)} bytes, at most {_MAX_BYTES}; "
                    "store only the source's offsets, under short names, and forget the partitions that "
                    "are gone (Owner.forget_partitions, or keelctl job forget)", "position")


class Position:
    """It is never modified, and the key groups that are at it share it.

    `own` says that its offsets are what this owner had once read, so that its newest ones cover them.
    """

    __slots__ = ("data", "own", "_entries")

    def __init__(self, data: bytes, entries: Entries | None = None, own: bool = False) -> None:
        self.data, self._entries, self.own = data, entries, own

    @classmethod
    def of(cls, entries: Entries, own: bool = False) -> Position:
        return cls(encode_entries(entries), entries, own)

    @property
    def entries(self) -> Entries:
        """Raise if the job has stored something else."""
        if self._entries is None:
            self._entries = parse_entries(self.data)
        return self._entries
