from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor
NON_KEYED_OP_ADD: NonKeyedOp
NON_KEYED_OP_DROP: NonKeyedOp
NON_KEYED_OP_REDISTRIBUTE: NonKeyedOp
NON_KEYED_OP_REPLACE: NonKeyedOp
NON_KEYED_OP_UNSPECIFIED: NonKeyedOp

class BroadcastEntry(_message.Message):
    __slots__ = ["key", "null", "removed", "revision", "value"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NULL_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    null: bool
    removed: bool
    revision: int
    value: bytes
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., null: bool = ..., removed: bool = ..., revision: _Optional[int] = ...) -> None: ...

class BroadcastPage(_message.Message):
    __slots__ = ["entries", "full", "leaderless", "more", "position"]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    LEADERLESS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[BroadcastEntry]
    full: bool
    leaderless: bool
    more: bool
    position: NonKeyedPosition
    def __init__(self, position: _Optional[_Union[NonKeyedPosition, _Mapping]] = ..., entries: _Optional[_Iterable[_Union[BroadcastEntry, _Mapping]]] = ..., full: bool = ..., more: bool = ..., leaderless: bool = ...) -> None: ...

class Freshness(_message.Message):
    __slots__ = ["at_least", "linearizable", "seen"]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    LINEARIZABLE_FIELD_NUMBER: _ClassVar[int]
    SEEN_FIELD_NUMBER: _ClassVar[int]
    at_least: Revision
    linearizable: bool
    seen: int
    def __init__(self, seen: _Optional[int] = ..., at_least: _Optional[_Union[Revision, _Mapping]] = ..., linearizable: bool = ...) -> None: ...

class GetBroadcastEntryRequest(_message.Message):
    __slots__ = ["freshness", "key", "state"]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    freshness: Freshness
    key: bytes
    state: NonKeyedState
    def __init__(self, state: _Optional[_Union[NonKeyedState, _Mapping]] = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ..., key: _Optional[bytes] = ...) -> None: ...

class GetBroadcastEntryResponse(_message.Message):
    __slots__ = ["entry", "position"]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    entry: BroadcastEntry
    position: NonKeyedPosition
    def __init__(self, position: _Optional[_Union[NonKeyedPosition, _Mapping]] = ..., entry: _Optional[_Union[BroadcastEntry, _Mapping]] = ...) -> None: ...

class GetOperatorElementsRequest(_message.Message):
    __slots__ = ["all", "generation", "parallelism", "state", "subtask"]
    ALL_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SUBTASK_FIELD_NUMBER: _ClassVar[int]
    all: bool
    generation: int
    parallelism: int
    state: NonKeyedState
    subtask: int
    def __init__(self, state: _Optional[_Union[NonKeyedState, _Mapping]] = ..., parallelism: _Optional[int] = ..., subtask: _Optional[int] = ..., all: bool = ..., generation: _Optional[int] = ...) -> None: ...

class GetOperatorElementsResponse(_message.Message):
    __slots__ = ["elements", "position"]
    ELEMENTS_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    elements: _containers.RepeatedScalarFieldContainer[bytes]
    position: NonKeyedPosition
    def __init__(self, position: _Optional[_Union[NonKeyedPosition, _Mapping]] = ..., elements: _Optional[_Iterable[bytes]] = ...) -> None: ...

class ListNonKeyedRequest(_message.Message):
    __slots__ = ["freshness", "name"]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    freshness: Freshness
    name: str
    def __init__(self, freshness: _Optional[_Union[Freshness, _Mapping]] = ..., name: _Optional[str] = ...) -> None: ...

class ListNonKeyedResponse(_message.Message):
    __slots__ = ["position", "states"]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    position: NonKeyedPosition
    states: _containers.RepeatedCompositeFieldContainer[NonKeyedInfo]
    def __init__(self, position: _Optional[_Union[NonKeyedPosition, _Mapping]] = ..., states: _Optional[_Iterable[_Union[NonKeyedInfo, _Mapping]]] = ...) -> None: ...

class NonKeyedInfo(_message.Message):
    __slots__ = ["bytes", "entries", "generation", "parallelism", "state"]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    entries: int
    generation: int
    parallelism: int
    state: NonKeyedState
    def __init__(self, state: _Optional[_Union[NonKeyedState, _Mapping]] = ..., entries: _Optional[int] = ..., bytes: _Optional[int] = ..., parallelism: _Optional[int] = ..., generation: _Optional[int] = ...) -> None: ...

class NonKeyedPosition(_message.Message):
    __slots__ = ["barrier", "incarnation", "revision"]
    BARRIER_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    barrier: int
    incarnation: int
    revision: Revision
    def __init__(self, revision: _Optional[_Union[Revision, _Mapping]] = ..., barrier: _Optional[int] = ..., incarnation: _Optional[int] = ...) -> None: ...

class NonKeyedState(_message.Message):
    __slots__ = ["key_type", "kind", "name", "value_type"]
    KEY_TYPE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_TYPE_FIELD_NUMBER: _ClassVar[int]
    key_type: str
    kind: str
    name: str
    value_type: str
    def __init__(self, name: _Optional[str] = ..., kind: _Optional[str] = ..., key_type: _Optional[str] = ..., value_type: _Optional[str] = ...) -> None: ...

class NonKeyedWriteRequest(_message.Message):
    __slots__ = ["elements", "entries", "generation", "op", "parallelism", "sequence", "session", "state", "subtask"]
    ELEMENTS_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    OP_FIELD_NUMBER: _ClassVar[int]
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    SUBTASK_FIELD_NUMBER: _ClassVar[int]
    elements: _containers.RepeatedScalarFieldContainer[bytes]
    entries: _containers.RepeatedCompositeFieldContainer[BroadcastEntry]
    generation: int
    op: NonKeyedOp
    parallelism: int
    sequence: int
    session: int
    state: NonKeyedState
    subtask: int
    def __init__(self, session: _Optional[int] = ..., sequence: _Optional[int] = ..., state: _Optional[_Union[NonKeyedState, _Mapping]] = ..., op: _Optional[_Union[NonKeyedOp, str]] = ..., entries: _Optional[_Iterable[_Union[BroadcastEntry, _Mapping]]] = ..., parallelism: _Optional[int] = ..., subtask: _Optional[int] = ..., elements: _Optional[_Iterable[bytes]] = ..., generation: _Optional[int] = ...) -> None: ...

class Revision(_message.Message):
    __slots__ = ["cluster", "number"]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    number: int
    def __init__(self, cluster: _Optional[str] = ..., number: _Optional[int] = ...) -> None: ...

class WatchBroadcastRequest(_message.Message):
    __slots__ = ["after", "copy_only", "freshness", "state"]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    COPY_ONLY_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    after: Revision
    copy_only: bool
    freshness: Freshness
    state: NonKeyedState
    def __init__(self, state: _Optional[_Union[NonKeyedState, _Mapping]] = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ..., after: _Optional[_Union[Revision, _Mapping]] = ..., copy_only: bool = ...) -> None: ...

class NonKeyedOp(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
