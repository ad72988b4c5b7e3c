"""From an encoded key to its key group, as in docs/formats/key-types.md."""

import functools
import struct
from collections.abc import Callable

from ._errors import invalid

_MASK = 0xFFFFFFFF
_CACHED_KEYS = 1 << 17
_CACHED_KEY_BYTES = 64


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


class KeyHashes(dict[bytes, int]):
    """Maps the encoded keys of one type to their hashes. A key's group is its hash modulo their number."""

    def __init__(self, type_name: str) -> None:
        self._hash_code = _hash_code(type_name)

    def __missing__(self, key: bytes) -> int:
        try:
            k = self._hash_code(key) * 0xCC9E2D51 & _MASK
        except UnicodeError as e:
            raise invalid(f"a string key must be valid UTF-8; check its codec: {e}", "key") from e
        k = (k << 15 | k >> 17) * 0x1B873593 & _MASK
        k = ((k << 13 | k >> 19) * 5 + 0xE6546B64 & _MASK) ^ 4
        k = (k ^ k >> 16) * 0x85EBCA6B & _MASK
        k = (k ^ k >> 13) * 0xC2B2AE35 & _MASK
        k ^= k >> 16
        if k >> 31:
            k = -k & 0x7FFFFFFF
        if len(key) <= _CACHED_KEY_BYTES:
            if len(self) >= _CACHED_KEYS:
                self.clear()
            self[key] = k
        return k


@functools.cache
def key_hashes(type_name: str) -> KeyHashes:
    return KeyHashes("".join(type_name.split()))
