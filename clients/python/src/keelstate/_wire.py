"""Protobuf fields as bytes. For a large batch this is several times faster than message objects.

Fields may come in any order, so a message is extended by appending to its bytes.
"""

_LARGEST_CACHED = 1 << 14


class _Varints(dict[int, bytes]):
    def __missing__(self, number: int) -> bytes:
        encoded, rest = bytearray(), number
        while rest > 0x7F:
            encoded.append(rest & 0x7F | 0x80)
            rest >>= 7
        encoded.append(rest)
        result = bytes(encoded)
        if number <= _LARGEST_CACHED:
            self[number] = result
        return result


VARINT = _Varints()


def tag(field: int) -> bytes:
    """Return what precedes the length of a field of bytes or of a message."""
    return VARINT[field << 3 | 2]


def fields(field: int, values: list[bytes]) -> list[bytes]:
    """Return each value as a field."""
    start, varint = tag(field), VARINT
    return [start + varint[len(value)] + value for value in values]


def messages(common: bytes, *columns: list[bytes]) -> list[bytes]:
    """Return one message for each row of some columns of fields. All have the fields in `common`."""
    return list(map(b"".join, zip([common] * len(columns[0]), *columns, strict=True)))
