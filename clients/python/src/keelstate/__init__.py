"""A typed client for Keelstate. Start with Client, or with keelstate.aio.Client for asyncio."""

from ._batch import PartResult, Result
from ._blocking import (
    Batch, Broadcast, Client, EventTimers, Fold, Job, Join, Joiner, Keyspace, List, Map, Mirror, OperatorList,
    OwnedBatch, Owner, Pending, ProcessingTimers, ReadBatch, Value)
from ._broadcast import Update
from ._codecs import BOOL, BYTES, FLOAT64, INT32, INT64, JSON, RAW_JSON, STRING, Codec, tuple_of
from ._errors import (
    CursorExpired, Error, Fenced, InvalidArgument, OutcomeUnknown, PartlyApplied, PositionMismatch,
    PreconditionFailed, QuotaExceeded)
from ._feed import Change, FeedPage, Undecodable
from ._feedreader import FeedOutage
from ._join import JoinDecodeError, JoinRow
from ._joinsend import JoinRecord, JoinRefused
from ._joinwrite import JoinWrite
from ._keyspace import TTL, Feed
from ._operations import Mutations, Query
from ._owner import GroupOwner
from ._ranges import Bounds
from ._readbatch import Answer
from ._states import Item, KeyItem, ScanItem
from ._survey import Partition
from ._timers import Timer

__all__ = [
    "Client", "Keyspace", "TTL",
    "Value", "List", "Map", "Fold", "Item", "KeyItem", "ScanItem",
    "Batch", "Mutations", "Pending", "Result", "PartResult", "ReadBatch", "Query", "Answer",
    "Join", "Joiner", "JoinRecord", "JoinRow", "Broadcast", "Update", "Mirror", "OperatorList",
    "Job", "Owner", "OwnedBatch", "GroupOwner", "Partition", "EventTimers", "ProcessingTimers", "Timer",
    "Bounds", "Feed", "FeedPage", "FeedOutage", "Change", "Undecodable", "JoinWrite",
    "Codec", "BOOL", "BYTES", "FLOAT64", "INT32", "INT64", "JSON", "RAW_JSON", "STRING", "tuple_of",
    "Error", "InvalidArgument", "OutcomeUnknown", "PartlyApplied", "PreconditionFailed",
    "JoinDecodeError", "JoinRefused", "Fenced", "PositionMismatch", "CursorExpired", "QuotaExceeded",
]
