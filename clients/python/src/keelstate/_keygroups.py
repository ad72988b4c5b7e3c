"""From an encoded key to its key group, as in docs/formats/key-types.md."""

import functools
import struct
from collections.abc import Callable

from ._errors import invalid

_MASK = 0xFFFFFFFF
_CACHED_KEYS = 1 << 17
_CACHED_KEY_BYTES = 64
_FEWEST_AT_ONCE = 16
_MOST_AT_ONCE = 1024


def _string(key: bytes) -> int:
    units: bytes | tuple[int, ...] = key
    if not key.isascii():
        utf16 = key.decode().encode("utf-16-be")
        units = struct.unpack(f">{len(utf16) // 2}H", utf16)
    code = 0
    for unit in units:
        code = 31 * code + unit & _MASK
    return code


def _bytes(key: bytes) -> int:
    code = 1
    for signed in memoryview(key).cast("b"):
        code = 31 * code + signed & _MASK
    return code


def _int64(key: bytes) -> int:
    bits = int.from_bytes(key, "big") ^ 1 << 63
    return (bits ^ bits >> 32) & _MASK


_SCALARS: dict[str, Callable[[bytes], int]] = {
    "string": _string, "bytes": _bytes, "int64": _int64,
    "int32": lambda key: (int.from_bytes(key, "big") ^ 1 << 31) & _MASK,
    "bool": lambda key: 1231 if key == b"\1" else 1237,
}


def _hash_code(type_name: str) -> Callable[[bytes], int]:
    if type_name in _SCALARS:
        return _SCALARS[type_name]
    names = type_name.removeprefix("tuple(").removesuffix(")").split(",")
    if not type_name.startswith("tuple(") or not _SCALARS.keys() >= set(names):
        raise invalid(f"{type_name} is no key type; use STRING, INT32, INT64, BOOL, BYTES or a tuple", "keys")
    hashes = [_SCALARS[name] for name in names]

    def of_tuple(key: bytes) -> int:
        code = 1
        for of_field, field in zip(hashes, key.split(b"\0\1")):
            code = 31 * code + of_field(field.replace(b"\0\xff", b"\0")) & _MASK
        return code

    return of_tuple


# Many keys are hashed at once in one large integer, with a lane of 64 bits for each. A lane holds
# 32 bits between the steps, so no product spills into the next. `ones` has a 1 in each lane.

def _string_lanes(keys: list[bytes], ones: int) -> int | None:
    """Leading zero bytes do not change a string's hash code, so the keys can be given one length."""
    width = max(map(len, keys))
    if width > _CACHED_KEY_BYTES:
        return None
    table = b"".join([key.rjust(width, b"\0") for key in keys])
    if not table.isascii():
        return None
    codes, mask, column = 0, ones * _MASK, bytearray(8 * len(keys))
    for position in range(width):
        column[7::8] = table[position::width]
        codes = 31 * codes + int.from_bytes(column, "big") & mask
    return codes


def _int64_lanes(keys: list[bytes], ones: int) -> int | None:
    if set(map(len, keys)) != {8}:
        return None
    bits = int.from_bytes(b"".join(keys), "big") ^ ones << 63
    return (bits ^ bits >> 32) & ones * _MASK


def _mix(k: int, ones: int) -> int:
    """Return the absolute value of MurmurHash3 of the hash code in each lane."""
    mask = ones * _MASK
    k = k * 0xCC9E2D51 & mask
    k = ((k << 15 | k >> 17) & mask) * 0x1B873593 & mask
    k = (((k << 13 | k >> 19) & mask) * 5 + ones * 0xE6546B64 & mask) ^ ones * 4
    k = ((k ^ k >> 16) & mask) * 0x85EBCA6B & mask
    k = ((k ^ k >> 13) & mask) * 0xC2B2AE35 & mask
    k = (k ^ k >> 16) & mask
    negative = k >> 31 & ones
    return (k ^ negative * _MASK) + negative & ones * 0x7FFFFFFF


class KeyHashes(dict[bytes, int]):
    """Maps the encoded keys of one type to their hashes. A key's group is its hash modulo their number."""

    def __init__(self, type_name: str) -> None:
        self._hash_code = _hash_code(type_name)
        self._lanes = {"string": _string_lanes, "int64": _int64_lanes}.get(type_name)

    def __missing__(self, key: bytes) -> int:
        try:
            mixed = _mix(self._hash_code(key), 1)
        except UnicodeError as e:
            raise invalid(f"a string key must be valid UTF-8; check its codec: {e}", "key") from e
        if len(key) <= _CACHED_KEY_BYTES:
            if len(self) >= _CACHED_KEYS:
                self.clear()
            self[key] = mixed
        return mixed

    def of_all(self, keys: list[bytes]) -> list[int]:
        hashes: list[int] = []
        for start in range(0, len(keys), _MOST_AT_ONCE):
            some = keys[start:start + _MOST_AT_ONCE]
            if self._lanes and len(some) >= _FEWEST_AT_ONCE:
                ones = int.from_bytes((1).to_bytes(8, "big") * len(some), "big")
                if (codes := self._lanes(some, ones)) is not None:
                    mixed = _mix(codes, ones).to_bytes(8 * len(some), "big")
                    hashes += struct.unpack(f">{len(some)}Q", mixed)
                    continue
            hashes += map(self.__getitem__, some)
        return hashes


@functools.cache
def key_hashes(type_name: str) -> KeyHashes:
    return KeyHashes("".join(type_name.split()))
