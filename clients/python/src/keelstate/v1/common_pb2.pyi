from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor
OUTCOME_APPLIED: Outcome
OUTCOME_NOT_APPLIED: Outcome
OUTCOME_UNKNOWN: Outcome
OUTCOME_UNSPECIFIED: Outcome
STATE_KIND_AGGREGATING: StateKind
STATE_KIND_BRANCHED: StateKind
STATE_KIND_EVENT_TIMERS: StateKind
STATE_KIND_JOB: StateKind
STATE_KIND_LIST: StateKind
STATE_KIND_MAP: StateKind
STATE_KIND_PROCESSING_TIMERS: StateKind
STATE_KIND_REDUCING: StateKind
STATE_KIND_UNSPECIFIED: StateKind
STATE_KIND_VALUE: StateKind

class Declaration(_message.Message):
    __slots__ = ["codec_version", "feed", "function", "id", "key_type", "keyspace", "kind", "name", "remove_feed", "remove_ttl", "schema", "ttl_ms", "ttl_options", "user_key_type", "value_type"]
    CODEC_VERSION_FIELD_NUMBER: _ClassVar[int]
    FEED_FIELD_NUMBER: _ClassVar[int]
    FUNCTION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    KEY_TYPE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FEED_FIELD_NUMBER: _ClassVar[int]
    REMOVE_TTL_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    TTL_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    USER_KEY_TYPE_FIELD_NUMBER: _ClassVar[int]
    VALUE_TYPE_FIELD_NUMBER: _ClassVar[int]
    codec_version: int
    feed: Feed
    function: str
    id: int
    key_type: str
    keyspace: str
    kind: StateKind
    name: str
    remove_feed: bool
    remove_ttl: bool
    schema: str
    ttl_ms: int
    ttl_options: TtlOptions
    user_key_type: str
    value_type: str
    def __init__(self, id: _Optional[int] = ..., keyspace: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[_Union[StateKind, str]] = ..., key_type: _Optional[str] = ..., user_key_type: _Optional[str] = ..., value_type: _Optional[str] = ..., function: _Optional[str] = ..., codec_version: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., ttl_options: _Optional[_Union[TtlOptions, _Mapping]] = ..., remove_ttl: bool = ..., schema: _Optional[str] = ..., feed: _Optional[_Union[Feed, _Mapping]] = ..., remove_feed: bool = ...) -> None: ...

class ErrorDetail(_message.Message):
    __slots__ = ["epoch", "field", "group", "has_group", "has_ordinal", "hint", "leader_address", "leader_hint", "message", "ordinal", "outcome", "reason", "retry_after_ms", "retryable"]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    HAS_GROUP_FIELD_NUMBER: _ClassVar[int]
    HAS_ORDINAL_FIELD_NUMBER: _ClassVar[int]
    HINT_FIELD_NUMBER: _ClassVar[int]
    LEADER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    LEADER_HINT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    field: str
    group: int
    has_group: bool
    has_ordinal: bool
    hint: str
    leader_address: str
    leader_hint: str
    message: str
    ordinal: int
    outcome: Outcome
    reason: str
    retry_after_ms: int
    retryable: bool
    def __init__(self, reason: _Optional[str] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., retryable: bool = ..., message: _Optional[str] = ..., field: _Optional[str] = ..., hint: _Optional[str] = ..., has_group: bool = ..., group: _Optional[int] = ..., leader_hint: _Optional[str] = ..., leader_address: _Optional[str] = ..., epoch: _Optional[int] = ..., retry_after_ms: _Optional[int] = ..., has_ordinal: bool = ..., ordinal: _Optional[int] = ...) -> None: ...

class Feed(_message.Message):
    __slots__ = ["id", "retention_bytes", "retention_ms"]
    ID_FIELD_NUMBER: _ClassVar[int]
    RETENTION_BYTES_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    id: int
    retention_bytes: int
    retention_ms: int
    def __init__(self, id: _Optional[int] = ..., retention_ms: _Optional[int] = ..., retention_bytes: _Optional[int] = ...) -> None: ...

class Range(_message.Message):
    __slots__ = ["hi", "lo"]
    HI_FIELD_NUMBER: _ClassVar[int]
    LO_FIELD_NUMBER: _ClassVar[int]
    hi: int
    lo: int
    def __init__(self, lo: _Optional[int] = ..., hi: _Optional[int] = ...) -> None: ...

class Token(_message.Message):
    __slots__ = ["barrier", "birth", "incarnation", "sequence", "shard"]
    BARRIER_FIELD_NUMBER: _ClassVar[int]
    BIRTH_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    barrier: int
    birth: int
    incarnation: int
    sequence: int
    shard: int
    def __init__(self, incarnation: _Optional[int] = ..., shard: _Optional[int] = ..., birth: _Optional[int] = ..., sequence: _Optional[int] = ..., barrier: _Optional[int] = ...) -> None: ...

class TtlOptions(_message.Message):
    __slots__ = ["compaction_period_ms", "event_time", "idle_ms", "incremental_cleanup", "no_compaction_cleanup", "no_read_cleanup", "no_snapshot_cleanup", "refresh_on_read", "return_expired"]
    COMPACTION_PERIOD_MS_FIELD_NUMBER: _ClassVar[int]
    EVENT_TIME_FIELD_NUMBER: _ClassVar[int]
    IDLE_MS_FIELD_NUMBER: _ClassVar[int]
    INCREMENTAL_CLEANUP_FIELD_NUMBER: _ClassVar[int]
    NO_COMPACTION_CLEANUP_FIELD_NUMBER: _ClassVar[int]
    NO_READ_CLEANUP_FIELD_NUMBER: _ClassVar[int]
    NO_SNAPSHOT_CLEANUP_FIELD_NUMBER: _ClassVar[int]
    REFRESH_ON_READ_FIELD_NUMBER: _ClassVar[int]
    RETURN_EXPIRED_FIELD_NUMBER: _ClassVar[int]
    compaction_period_ms: int
    event_time: bool
    idle_ms: int
    incremental_cleanup: int
    no_compaction_cleanup: bool
    no_read_cleanup: bool
    no_snapshot_cleanup: bool
    refresh_on_read: bool
    return_expired: bool
    def __init__(self, refresh_on_read: bool = ..., return_expired: bool = ..., event_time: bool = ..., idle_ms: _Optional[int] = ..., no_read_cleanup: bool = ..., no_snapshot_cleanup: bool = ..., no_compaction_cleanup: bool = ..., incremental_cleanup: _Optional[int] = ..., compaction_period_ms: _Optional[int] = ...) -> None: ...

class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class StateKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
