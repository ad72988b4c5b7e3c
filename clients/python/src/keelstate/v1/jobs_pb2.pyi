from keelstate.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

CHANGE_OP_APPEND: ChangeOp
CHANGE_OP_CLEAR: ChangeOp
CHANGE_OP_DROP_FIRST: ChangeOp
CHANGE_OP_KEEP_LAST: ChangeOp
CHANGE_OP_PUT: ChangeOp
CHANGE_OP_REMOVE: ChangeOp
CHANGE_OP_REMOVE_RANGE: ChangeOp
CHANGE_OP_SET: ChangeOp
CHANGE_OP_UNSPECIFIED: ChangeOp
DESCRIPTOR: _descriptor.FileDescriptor
FEED_START_NOW: FeedStart
FEED_START_OLDEST: FeedStart
FEED_START_POSITION: FeedStart

class Change(_message.Message):
    __slots__ = ["count", "expires_ms", "key", "key_group", "namespace", "null", "op", "sequence", "time_ms", "upper", "user_key", "value"]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUP_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NULL_FIELD_NUMBER: _ClassVar[int]
    OP_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    UPPER_FIELD_NUMBER: _ClassVar[int]
    USER_KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    count: int
    expires_ms: int
    key: bytes
    key_group: int
    namespace: bytes
    null: bool
    op: ChangeOp
    sequence: int
    time_ms: int
    upper: bytes
    user_key: bytes
    value: bytes
    def __init__(self, op: _Optional[_Union[ChangeOp, str]] = ..., key_group: _Optional[int] = ..., sequence: _Optional[int] = ..., time_ms: _Optional[int] = ..., key: _Optional[bytes] = ..., namespace: _Optional[bytes] = ..., user_key: _Optional[bytes] = ..., upper: _Optional[bytes] = ..., value: _Optional[bytes] = ..., null: bool = ..., count: _Optional[int] = ..., expires_ms: _Optional[int] = ...) -> None: ...

class FeedPosition(_message.Message):
    __slots__ = ["cluster_id", "feed", "incarnation", "runs"]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    FEED_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    RUNS_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    feed: int
    incarnation: int
    runs: _containers.RepeatedCompositeFieldContainer[FeedRun]
    def __init__(self, cluster_id: _Optional[str] = ..., incarnation: _Optional[int] = ..., feed: _Optional[int] = ..., runs: _Optional[_Iterable[_Union[FeedRun, _Mapping]]] = ...) -> None: ...

class FeedRun(_message.Message):
    __slots__ = ["key_groups", "sequence"]
    KEY_GROUPS_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    key_groups: _common_pb2.Range
    sequence: int
    def __init__(self, key_groups: _Optional[_Union[_common_pb2.Range, _Mapping]] = ..., sequence: _Optional[int] = ...) -> None: ...

class GroupOwner(_message.Message):
    __slots__ = ["acquired_ms", "committed_ms", "key_group", "label", "position", "step", "token", "worker"]
    ACQUIRED_MS_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUP_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    acquired_ms: int
    committed_ms: int
    key_group: int
    label: str
    position: bytes
    step: int
    token: int
    worker: int
    def __init__(self, key_group: _Optional[int] = ..., worker: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[int] = ..., position: _Optional[bytes] = ..., label: _Optional[str] = ..., acquired_ms: _Optional[int] = ..., committed_ms: _Optional[int] = ...) -> None: ...

class Ownership(_message.Message):
    __slots__ = ["job", "positions", "step", "token", "worker"]
    JOB_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    job: int
    positions: _containers.RepeatedScalarFieldContainer[bytes]
    step: int
    token: int
    worker: int
    def __init__(self, job: _Optional[int] = ..., worker: _Optional[int] = ..., token: _Optional[int] = ..., step: _Optional[int] = ..., positions: _Optional[_Iterable[bytes]] = ...) -> None: ...

class Timer(_message.Message):
    __slots__ = ["key", "key_group", "namespace", "partition", "time_ms", "version"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUP_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    key_group: int
    namespace: bytes
    partition: int
    time_ms: int
    version: int
    def __init__(self, key_group: _Optional[int] = ..., key: _Optional[bytes] = ..., namespace: _Optional[bytes] = ..., time_ms: _Optional[int] = ..., version: _Optional[int] = ..., partition: _Optional[int] = ...) -> None: ...

class FeedStart(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class ChangeOp(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
