"""Names the item that a codec cannot decode, for callers that have not named a key."""

from typing import Any

from ._codecs import Codec
from ._errors import Error, invalid


def shown(codec: Codec[Any], data: bytes) -> object:
    try:
        return codec.decode(data)
    except Exception:  # a codec of the user may raise anything
        return data


def undecodable(cause: Exception, key: object, namespace: bytes | None, user_key: object, group: int,
                remedy: str) -> Error:
    where = f"key {key!r:.200}"
    if namespace is not None:
        where += f", namespace {namespace!r:.200}"
    if user_key is not None:
        where += f", user key {user_key!r:.200}"
    why = cause.message if isinstance(cause, Error) else f"{cause!r:.200}"
    error = invalid(f"{where} in key group {group} cannot be decoded: {why}; {remedy}")
    error.__cause__ = cause
    return error
