"""The list of revoked certificates (docs/formats/revoked.md), read as internal/net/certs reads it."""

import re

# Common names as bytes, and serial numbers.
Revoked = frozenset[bytes | int]

_HEADER = "keelstate-revoked 1"
_SPACES = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
# One character of a string literal of Go.
_CHARACTER = re.compile(
    r'[^"\\]|\\(?:[abfnrtv"\\]|[0-3][0-7]{2}|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})')


def parse_revoked(data: bytes) -> Revoked:
    """Raise a ValueError for one bad line. Skipping it would trust a node that is believed to be revoked."""
    entries: set[bytes | int] | None = None
    text = data.decode(errors="surrogateescape").removeprefix("\ufeff")
    for number, line in enumerate(text.split("\n"), 1):
        if not (line := line.strip(_SPACES)) or line.startswith("#"):
            continue
        kind, _, value = line.replace("\t", " ", 1).partition(" ")
        value = value.strip(_SPACES)
        if entries is not None:
            entries.add(_entry(kind, value, number))
        elif kind != _HEADER.split()[0]:
            raise ValueError(f"line {number}: the file must start with {_HEADER!r}")
        elif value != "1":
            raise ValueError(f"it has format version {value[:20]!r}, and this client reads 1; upgrade it")
        else:
            entries = set()
    if entries is None:
        raise ValueError(f"the file must start with {_HEADER!r}; remove it if nothing is revoked")
    return frozenset(entries)


def _entry(kind: str, value: str, number: int) -> bytes | int:
    if kind == "serial":
        if re.fullmatch("[0-9a-fA-F]{1,64}", digits := value.replace(":", "")):
            return int(digits, 16)
        raise ValueError(f"line {number}: {value[:80]!r} is not a serial number in hexadecimal")
    if kind != "name":
        raise ValueError(f"line {number}: {kind[:40]!r} is unknown; write name NAME or serial HEX")
    if name := value.encode() if re.fullmatch('[^ "]+', value) and value.isprintable() else _unquote(value):
        return name
    raise ValueError(f"line {number}: {value[:80]!r} is not one name; put a name with spaces in double "
                     "quotes, and comments on their own lines")


def _unquote(literal: str) -> bytes:
    """Return nothing if it is invalid."""
    characters = _CHARACTER.findall(literal[1:-1])
    try:
        return b"".join(map(_bytes_of, characters)) if literal == '"' + "".join(characters) + '"' else b""
    except UnicodeError:
        return b""


def _bytes_of(character: str) -> bytes:
    if len(character) == 1:
        return ("\ufffd" if "\udc80" <= character <= "\udcff" else character).encode()
    return character.encode().decode("unicode_escape").encode("utf-8" if character[1] in "uU" else "latin-1")
