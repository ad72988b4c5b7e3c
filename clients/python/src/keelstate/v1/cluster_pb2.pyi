from keelstate.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CloseSessionRequest(_message.Message):
    __slots__ = ["id"]
    ID_FIELD_NUMBER: _ClassVar[int]
    id: int
    def __init__(self, id: _Optional[int] = ...) -> None: ...

class CloseSessionResponse(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class DeclareStateRequest(_message.Message):
    __slots__ = ["declaration"]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    declaration: _common_pb2.Declaration
    def __init__(self, declaration: _Optional[_Union[_common_pb2.Declaration, _Mapping]] = ...) -> None: ...

class DeclareStateResponse(_message.Message):
    __slots__ = ["created", "declaration", "revision"]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    created: bool
    declaration: _common_pb2.Declaration
    revision: int
    def __init__(self, declaration: _Optional[_Union[_common_pb2.Declaration, _Mapping]] = ..., created: bool = ..., revision: _Optional[int] = ...) -> None: ...

class DropStateRequest(_message.Message):
    __slots__ = ["keyspace", "name"]
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    keyspace: str
    name: str
    def __init__(self, keyspace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DropStateResponse(_message.Message):
    __slots__ = ["revision"]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...

class GetTopologyRequest(_message.Message):
    __slots__ = ["min_revision"]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    min_revision: int
    def __init__(self, min_revision: _Optional[int] = ...) -> None: ...

class KeepAliveSessionRequest(_message.Message):
    __slots__ = ["id"]
    ID_FIELD_NUMBER: _ClassVar[int]
    id: int
    def __init__(self, id: _Optional[int] = ...) -> None: ...

class ListStatesRequest(_message.Message):
    __slots__ = ["branched", "jobs_and_timers", "keyspace"]
    BRANCHED_FIELD_NUMBER: _ClassVar[int]
    JOBS_AND_TIMERS_FIELD_NUMBER: _ClassVar[int]
    KEYSPACE_FIELD_NUMBER: _ClassVar[int]
    branched: bool
    jobs_and_timers: bool
    keyspace: str
    def __init__(self, keyspace: _Optional[str] = ..., branched: bool = ..., jobs_and_timers: bool = ...) -> None: ...

class ListStatesResponse(_message.Message):
    __slots__ = ["declarations", "revision"]
    DECLARATIONS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    declarations: _containers.RepeatedCompositeFieldContainer[_common_pb2.Declaration]
    revision: int
    def __init__(self, declarations: _Optional[_Iterable[_Union[_common_pb2.Declaration, _Mapping]]] = ..., revision: _Optional[int] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ["alive", "grpc_address", "http_address", "id", "raft_address", "state", "zone"]
    ALIVE_FIELD_NUMBER: _ClassVar[int]
    GRPC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    HTTP_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    RAFT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    alive: bool
    grpc_address: str
    http_address: str
    id: str
    raft_address: str
    state: str
    zone: str
    def __init__(self, id: _Optional[str] = ..., grpc_address: _Optional[str] = ..., raft_address: _Optional[str] = ..., http_address: _Optional[str] = ..., zone: _Optional[str] = ..., state: _Optional[str] = ..., alive: bool = ...) -> None: ...

class OpenSessionRequest(_message.Message):
    __slots__ = ["lease_ms"]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    lease_ms: int
    def __init__(self, lease_ms: _Optional[int] = ...) -> None: ...

class Replica(_message.Message):
    __slots__ = ["node", "replica_id", "voter"]
    NODE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    node: str
    replica_id: str
    voter: bool
    def __init__(self, node: _Optional[str] = ..., replica_id: _Optional[str] = ..., voter: bool = ...) -> None: ...

class Session(_message.Message):
    __slots__ = ["id", "lease_ms", "revision"]
    ID_FIELD_NUMBER: _ClassVar[int]
    LEASE_MS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    id: int
    lease_ms: int
    revision: int
    def __init__(self, id: _Optional[int] = ..., lease_ms: _Optional[int] = ..., revision: _Optional[int] = ...) -> None: ...

class Shard(_message.Message):
    __slots__ = ["birth", "epoch", "id", "leader_hint", "range", "replicas"]
    BIRTH_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_HINT_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    birth: int
    epoch: int
    id: int
    leader_hint: str
    range: _common_pb2.Range
    replicas: _containers.RepeatedCompositeFieldContainer[Replica]
    def __init__(self, id: _Optional[int] = ..., range: _Optional[_Union[_common_pb2.Range, _Mapping]] = ..., epoch: _Optional[int] = ..., birth: _Optional[int] = ..., replicas: _Optional[_Iterable[_Union[Replica, _Mapping]]] = ..., leader_hint: _Optional[str] = ...) -> None: ...

class Topology(_message.Message):
    __slots__ = ["answered_by", "cluster_id", "cluster_version", "engine", "incarnation", "key_groups", "nodes", "revision", "shards", "system_leader_hint"]
    ANSWERED_BY_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_VERSION_FIELD_NUMBER: _ClassVar[int]
    ENGINE_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUPS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SHARDS_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_LEADER_HINT_FIELD_NUMBER: _ClassVar[int]
    answered_by: str
    cluster_id: str
    cluster_version: int
    engine: str
    incarnation: int
    key_groups: int
    nodes: _containers.RepeatedCompositeFieldContainer[Node]
    revision: int
    shards: _containers.RepeatedCompositeFieldContainer[Shard]
    system_leader_hint: str
    def __init__(self, cluster_id: _Optional[str] = ..., revision: _Optional[int] = ..., incarnation: _Optional[int] = ..., key_groups: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[Node, _Mapping]]] = ..., shards: _Optional[_Iterable[_Union[Shard, _Mapping]]] = ..., engine: _Optional[str] = ..., answered_by: _Optional[str] = ..., system_leader_hint: _Optional[str] = ..., cluster_version: _Optional[int] = ...) -> None: ...
