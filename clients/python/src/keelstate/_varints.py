"""The fields of offsets and cursors: varints in their shortest form, and bytes with such a length."""

from ._wire import VARINT


def numbers(*values: int) -> bytes:
    return b"".join([VARINT[value] for value in values])


def sized(data: bytes) -> bytes:
    return VARINT[len(data)] + data


class Reader:
    """Its methods raise ValueError at a field that is malformed or cut short."""

    def __init__(self, data: bytes) -> None:
        self._data, self._at = data, 0

    @property
    def more(self) -> bool:
        return self._at < len(self._data)

    def number(self) -> int:
        value = 0
        for index, byte in enumerate(self._data[self._at:self._at + 10]):
            value |= (byte & 0x7F) << 7 * index
            if byte < 0x80:
                if index and not byte or value >> 64:
                    break
                self._at += index + 1
                return value
        raise ValueError("not a varint")

    def sized(self) -> bytes:
        size = self.number()
        start, self._at = self._at, self._at + size
        if self._at > len(self._data):
            raise ValueError("cut short")
        return self._data[start:self._at]
