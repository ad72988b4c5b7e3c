"""What a job stores for a key group, and the offsets of docs/formats/ownership.md."""

from ._errors import Error, invalid
from ._varints import Reader, numbers, sized

# For each partition of a source, the first offset that a key group lacks. It has no zeros.
Offsets = dict[str, int]

_MAGIC, _VERSION = b"KSO", 1
_MAX_BYTES = 4096


def encode_offsets(offsets: Offsets) -> bytes:
    named = sorted((partition.encode(), offset) for partition, offset in offsets.items())
    return _MAGIC + numbers(_VERSION) + b"".join(sized(name) + numbers(offset) for name, offset in named)


def parse_offsets(position: bytes) -> Offsets:
    offsets: Offsets = {}
    if not position:
        return offsets
    try:
        if position.startswith(_MAGIC):
            reader = Reader(position[len(_MAGIC):])
            if (version := reader.number()) != _VERSION:
                raise Error("format_version", f"the offsets are of version {version}; upgrade this client",
                            "position")
            while reader.more:
                partition = reader.sized().decode()
                offsets[partition] = reader.number()
            if all(offsets.values()) and encode_offsets(offsets) == position:
                return offsets
    except ValueError:
        pass
    raise invalid("the job's stored positions are not offsets; keep using set_position, "
                  "or use another job name", "position")


def merged(one: Offsets, other: Offsets) -> Offsets:
    return one | {partition: max(offset, one.get(partition, 0)) for partition, offset in other.items()}


def check_size(position: bytes) -> None:
    if len(position) > _MAX_BYTES:
        raise Error("too_large", f"it has {len(position)} bytes, at most {_MAX_BYTES}; "
                    "store only the source's offsets, under short names", "position")


class Position:
    """It is never modified, and the key groups that are at it share it.

    `own` says that its offsets are what this owner had once read, so that its newest ones cover them.
    """

    __slots__ = ("data", "own", "_offsets")

    def __init__(self, data: bytes, offsets: Offsets | None = None, own: bool = False) -> None:
        self.data, self._offsets, self.own = data, offsets, own

    @classmethod
    def of(cls, offsets: Offsets, own: bool = False) -> "Position":
        return cls(encode_offsets(offsets), offsets, own)

    @property
    def offsets(self) -> Offsets:
        """Raise if the job has stored something else."""
        if self._offsets is None:
            self._offsets = parse_offsets(self.data)
        return self._offsets

    def covers(self, other: "Position") -> bool:
        mine = self.offsets
        return all(offset <= mine.get(partition, 0) for partition, offset in other.offsets.items())
