"""The encodings of docs/formats/key-types.md."""

import json
import math
import reprlib
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from ._errors import invalid


_SIGN = 1 << 63
_ALL_BITS = (1 << 64) - 1
_CANONICAL_NAN = 0x7FF8 << 48
# Go escapes these, and conditions compare JSON as bytes.
_JSON_ESCAPES = {ord(c): f"\\u{ord(c):04x}" for c in "<>&\u2028\u2029"}


class Codec[T]:
    """Converts between Python values and the bytes of a declared type, such as "json"."""

    def __init__(self, type_name: str, encode: Callable[[T], bytes], decode: Callable[[bytes], T]) -> None:
        self.type_name, self._encode, self._decode = type_name, encode, decode

    def encode(self, value: T) -> bytes:
        """Return the bytes that are stored for a value."""
        try:
            return self._encode(value)
        except (TypeError, ValueError, OverflowError) as e:
            raise invalid(f"cannot encode {reprlib.repr(value)} as {self.type_name}: {e}") from e

    def _encode_all(self, values: Sequence[T]) -> list[bytes]:
        return list(map(self.encode, values))

    def decode(self, data: bytes) -> T:
        """Return the value that stored bytes stand for."""
        try:
            return self._decode(data)
        except ValueError as e:
            raise invalid(f"cannot decode {reprlib.repr(data)} as {self.type_name}: {e}") from e


class _Bulk[T](Codec[T]):
    """Encodes many values of exactly one class without a Python call for each."""

    def __init__(self, plain: Codec[T], exact: type, bulk: Callable[[Sequence[T]], list[bytes]]) -> None:
        super().__init__(plain.type_name, plain._encode, plain._decode)
        self._exact, self._bulk = {exact}, bulk

    def _encode_all(self, values: Sequence[T]) -> list[bytes]:
        if set(map(type, values)) == self._exact:
            with suppress(ValueError, OverflowError):  # encode names the value
                return self._bulk(values)
        return super()._encode_all(values)


def _expect[T](value: T, *types: type) -> T:
    if not isinstance(value, types) or isinstance(value, bool) and bool not in types:
        raise TypeError(f"expected {types[0].__name__}, got {type(value).__name__}")
    return value


def _unsigned(data: bytes, size: int) -> int:
    if len(data) != size:
        raise ValueError(f"expected {size} bytes")
    return int.from_bytes(data, "big")


def _integer(bits: int) -> Codec[int]:
    bias, size = 1 << bits - 1, bits // 8

    def encode(value: int) -> bytes:
        if not -bias <= _expect(value, int) < bias:
            raise ValueError(f"the range is {-bias} to {bias - 1}")
        return (value + bias).to_bytes(size, "big")

    plain = Codec(f"int{bits}", encode, lambda data: _unsigned(data, size) - bias)
    return _Bulk(plain, int, lambda values: [(value + bias).to_bytes(size, "big") for value in values])


def _decode_bool(data: bytes) -> bool:
    if _unsigned(data, 1) > 1:
        raise ValueError("expected 0 or 1")
    return data == b"\1"


def _encode_float(value: float) -> bytes:
    if math.isnan(_expect(value, float, int)):
        bits = _CANONICAL_NAN
    elif float(value) != value:
        raise ValueError("it would be rounded; convert it with float()")
    else:
        bits = _unsigned(struct.pack(">d", value), 8)
    return (bits ^ (_ALL_BITS if bits & _SIGN else _SIGN)).to_bytes(8, "big")


def _decode_float(data: bytes) -> float:
    bits = _unsigned(data, 8)
    bits ^= _SIGN if bits & _SIGN else _ALL_BITS
    value: float = struct.unpack(">d", bits.to_bytes(8, "big"))[0]
    if math.isnan(value) and bits != _CANONICAL_NAN:
        raise ValueError("this NaN is not the canonical one")
    return value


def _check_object_keys(value: object) -> None:
    if isinstance(value, dict):
        if not all(isinstance(key, str) for key in value):
            raise TypeError("the keys of an object must be str")
        value = list(value.values())
    if isinstance(value, (list, tuple)):
        for element in value:
            _check_object_keys(element)


def _encode_json(value: object) -> bytes:
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    _check_object_keys(value)  # dumps has silently converted them
    return text.translate(_JSON_ESCAPES).encode()


STRING: Codec[str] = _Bulk(Codec("string", lambda value: _expect(value, str).encode(), bytes.decode),
                           str, lambda values: list(map(str.encode, values)))
BYTES: Codec[bytes] = _Bulk(Codec("bytes", lambda value: bytes(_expect(value, bytes, bytearray)), bytes),
                            bytes, list)
INT32 = _integer(32)
INT64 = _integer(64)
BOOL: Codec[bool] = Codec("bool", lambda value: bytes([_expect(value, bool)]), _decode_bool)
FLOAT64 = Codec("float64", _encode_float, _decode_float)
JSON: Codec[Any] = Codec("json", _encode_json, lambda data: json.loads(data.decode()))
RAW_JSON = Codec("json", STRING.encode, STRING.decode)


class TupleCodec(Codec[tuple[Any, ...]]):
    fields: tuple[Codec[Any], ...]


def tuple_of(*fields: Codec[Any]) -> Codec[tuple[Any, ...]]:
    """Return the codec of tuples with these fields."""
    for field in fields:
        check_codecs(fields=field)
    names = [field.type_name for field in fields]
    if not 1 <= len(names) <= 32 or set(names) - {"string", "int32", "int64", "bool", "bytes"}:
        raise invalid("a tuple has 1 to 32 fields of STRING, INT32, INT64, BOOL or BYTES")

    def encode(value: tuple[Any, ...]) -> bytes:
        if len(_expect(value, tuple)) != len(fields):
            raise ValueError(f"expected {len(fields)} fields")
        return b"".join(f.encode(v).replace(b"\0", b"\0\xff") + b"\0\1" for f, v in zip(fields, value))

    def decode(data: bytes) -> tuple[Any, ...]:
        value = tuple(f.decode(b.replace(b"\0\xff", b"\0")) for f, b in zip(fields, data.split(b"\0\1")))
        if encode(value) != data:
            raise ValueError("it is not a canonical tuple")
        return value

    codec = TupleCodec(f"tuple({','.join(names)})", encode, decode)
    codec.fields = fields
    return codec


def check_codecs(**arguments: object) -> None:
    for field, codec in arguments.items():
        if not isinstance(codec, Codec):
            raise invalid(f"use a codec such as keelstate.INT64, not {reprlib.repr(codec)}", field)
