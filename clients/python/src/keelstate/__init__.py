"""A typed client for Keelstate. Start with Client."""

from ._broadcast import Broadcast, Update
from ._client import Client
from ._codecs import BOOL, BYTES, FLOAT64, INT32, INT64, JSON, RAW_JSON, STRING, Codec, tuple_of
from ._errors import Error, InvalidArgument, OutcomeUnknown, PreconditionFailed
from ._keyspace import TTL, Keyspace
from ._states import Fold, Item, List, Map, Value

__all__ = [
    "Client", "Keyspace", "TTL",
    "Value", "List", "Map", "Fold", "Item", "Broadcast", "Update",
    "Codec", "BOOL", "BYTES", "FLOAT64", "INT32", "INT64", "JSON", "RAW_JSON", "STRING", "tuple_of",
    "Error", "InvalidArgument", "OutcomeUnknown", "PreconditionFailed",
]
