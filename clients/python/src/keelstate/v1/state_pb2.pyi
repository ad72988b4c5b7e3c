from keelstate.v1 import common_pb2 as _common_pb2
from keelstate.v1 import jobs_pb2 as _jobs_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

CONSISTENCY_LINEARIZABLE: Consistency
DESCRIPTOR: _descriptor.FileDescriptor
MUTATION_OP_ACQUIRE: MutationOp
MUTATION_OP_ADD: MutationOp
MUTATION_OP_ADVANCE: MutationOp
MUTATION_OP_BRANCH_CLOSE: MutationOp
MUTATION_OP_BRANCH_COPY: MutationOp
MUTATION_OP_BRANCH_MARK: MutationOp
MUTATION_OP_BRANCH_OPEN: MutationOp
MUTATION_OP_BRANCH_RELEASE: MutationOp
MUTATION_OP_BRANCH_WRITE: MutationOp
MUTATION_OP_CLEAR: MutationOp
MUTATION_OP_JOIN: MutationOp
MUTATION_OP_JOIN_CHECKED: MutationOp
MUTATION_OP_LIST_ADD: MutationOp
MUTATION_OP_LIST_DROP_FIRST: MutationOp
MUTATION_OP_LIST_KEEP_LAST: MutationOp
MUTATION_OP_LIST_UPDATE: MutationOp
MUTATION_OP_MAP_PUT: MutationOp
MUTATION_OP_MAP_REMOVE: MutationOp
MUTATION_OP_MAP_REMOVE_RANGE: MutationOp
MUTATION_OP_MERGE_ACCUMULATOR: MutationOp
MUTATION_OP_MERGE_NAMESPACES: MutationOp
MUTATION_OP_SPAN: MutationOp
MUTATION_OP_TIMER_CONSUME: MutationOp
MUTATION_OP_TIMER_DELETE: MutationOp
MUTATION_OP_TIMER_SET: MutationOp
MUTATION_OP_UNSPECIFIED: MutationOp
MUTATION_OP_VALUE_PUT: MutationOp
MUTATION_OP_WATERMARK: MutationOp
PRECONDITION_KIND_ABSENT: PreconditionKind
PRECONDITION_KIND_EQUAL: PreconditionKind
PRECONDITION_KIND_NULL: PreconditionKind
PRECONDITION_KIND_PRESENT: PreconditionKind
PRECONDITION_KIND_UNCHANGED: PreconditionKind
PRECONDITION_KIND_UNSPECIFIED: PreconditionKind
PRECONDITION_KIND_VERSION: PreconditionKind
QUERY_KIND_ACCUMULATOR: QueryKind
QUERY_KIND_BRANCH_GET: QueryKind
QUERY_KIND_BRANCH_RANGE: QueryKind
QUERY_KIND_CHANGES: QueryKind
QUERY_KIND_CONTAINS: QueryKind
QUERY_KIND_DUE_TIMERS: QueryKind
QUERY_KIND_GET: QueryKind
QUERY_KIND_IS_EMPTY: QueryKind
QUERY_KIND_OWNERS: QueryKind
QUERY_KIND_PAGE: QueryKind
QUERY_KIND_RANGE: QueryKind
QUERY_KIND_SPANS: QueryKind
QUERY_KIND_SWEEP_TIMERS: QueryKind
QUERY_KIND_UNSPECIFIED: QueryKind
QUERY_KIND_WATERMARK: QueryKind

class Answer(_message.Message):
    __slots__ = ["changes", "elements", "entries", "error", "event_time_ms", "feed_position", "found", "key_groups", "more", "next", "null", "owners", "read_set", "timers", "value", "version"]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    ELEMENTS_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    EVENT_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    FEED_POSITION_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    NULL_FIELD_NUMBER: _ClassVar[int]
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    READ_SET_FIELD_NUMBER: _ClassVar[int]
    TIMERS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    changes: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.Change]
    elements: _containers.RepeatedScalarFieldContainer[bytes]
    entries: _containers.RepeatedCompositeFieldContainer[MapEntry]
    error: _common_pb2.ErrorDetail
    event_time_ms: int
    feed_position: _jobs_pb2.FeedPosition
    found: bool
    key_groups: _common_pb2.Range
    more: bool
    next: bytes
    null: bool
    owners: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.GroupOwner]
    read_set: bytes
    timers: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.Timer]
    value: bytes
    version: int
    def __init__(self, found: bool = ..., null: bool = ..., value: _Optional[bytes] = ..., version: _Optional[int] = ..., elements: _Optional[_Iterable[bytes]] = ..., entries: _Optional[_Iterable[_Union[MapEntry, _Mapping]]] = ..., next: _Optional[bytes] = ..., error: _Optional[_Union[_common_pb2.ErrorDetail, _Mapping]] = ..., event_time_ms: _Optional[int] = ..., key_groups: _Optional[_Union[_common_pb2.Range, _Mapping]] = ..., owners: _Optional[_Iterable[_Union[_jobs_pb2.GroupOwner, _Mapping]]] = ..., timers: _Optional[_Iterable[_Union[_jobs_pb2.Timer, _Mapping]]] = ..., changes: _Optional[_Iterable[_Union[_jobs_pb2.Change, _Mapping]]] = ..., feed_position: _Optional[_Union[_jobs_pb2.FeedPosition, _Mapping]] = ..., more: bool = ..., read_set: _Optional[bytes] = ...) -> None: ...

class BranchCall(_message.Message):
    __slots__ = ["branch", "label", "mark", "origin", "writes"]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    branch: str
    label: str
    mark: str
    origin: str
    writes: int
    def __init__(self, branch: _Optional[str] = ..., mark: _Optional[str] = ..., label: _Optional[str] = ..., writes: _Optional[int] = ..., origin: _Optional[str] = ...) -> None: ...

class BranchQuery(_message.Message):
    __slots__ = ["background", "branch", "end", "keys", "mark", "start"]
    BACKGROUND_FIELD_NUMBER: _ClassVar[int]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    background: bool
    branch: str
    end: bytes
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    mark: str
    start: bytes
    def __init__(self, branch: _Optional[str] = ..., mark: _Optional[str] = ..., keys: _Optional[_Iterable[bytes]] = ..., start: _Optional[bytes] = ..., end: _Optional[bytes] = ..., background: bool = ...) -> None: ...

class Holder(_message.Message):
    __slots__ = ["ancestry", "created_ms", "id", "label", "mark", "session", "writes"]
    ANCESTRY_FIELD_NUMBER: _ClassVar[int]
    CREATED_MS_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    ancestry: int
    created_ms: int
    id: str
    label: str
    mark: bool
    session: int
    writes: int
    def __init__(self, id: _Optional[str] = ..., mark: bool = ..., label: _Optional[str] = ..., created_ms: _Optional[int] = ..., writes: _Optional[int] = ..., session: _Optional[int] = ..., ancestry: _Optional[int] = ...) -> None: ...

class JoinPage(_message.Message):
    __slots__ = ["more", "rows"]
    MORE_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    more: bool
    rows: _containers.RepeatedCompositeFieldContainer[JoinRow]
    def __init__(self, rows: _Optional[_Iterable[_Union[JoinRow, _Mapping]]] = ..., more: bool = ...) -> None: ...

class JoinRecord(_message.Message):
    __slots__ = ["event_time_ms", "must_match", "outer", "retract", "right", "value"]
    EVENT_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    MUST_MATCH_FIELD_NUMBER: _ClassVar[int]
    OUTER_FIELD_NUMBER: _ClassVar[int]
    RETRACT_FIELD_NUMBER: _ClassVar[int]
    RIGHT_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    event_time_ms: int
    must_match: bool
    outer: bool
    retract: bool
    right: bool
    value: bytes
    def __init__(self, value: _Optional[bytes] = ..., right: bool = ..., retract: bool = ..., outer: bool = ..., event_time_ms: _Optional[int] = ..., must_match: bool = ...) -> None: ...

class JoinRow(_message.Message):
    __slots__ = ["left", "retract", "right"]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    RETRACT_FIELD_NUMBER: _ClassVar[int]
    RIGHT_FIELD_NUMBER: _ClassVar[int]
    left: bytes
    retract: bool
    right: bytes
    def __init__(self, left: _Optional[bytes] = ..., right: _Optional[bytes] = ..., retract: bool = ...) -> None: ...

class KeyRange(_message.Message):
    __slots__ = ["lower", "prefix", "upper"]
    LOWER_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    UPPER_FIELD_NUMBER: _ClassVar[int]
    lower: bytes
    prefix: bytes
    upper: bytes
    def __init__(self, lower: _Optional[bytes] = ..., upper: _Optional[bytes] = ..., prefix: _Optional[bytes] = ...) -> None: ...

class MapEntry(_message.Message):
    __slots__ = ["null", "user_key", "value", "version"]
    NULL_FIELD_NUMBER: _ClassVar[int]
    USER_KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    null: bool
    user_key: bytes
    value: bytes
    version: int
    def __init__(self, user_key: _Optional[bytes] = ..., null: bool = ..., value: _Optional[bytes] = ..., version: _Optional[int] = ...) -> None: ...

class Mutation(_message.Message):
    __slots__ = ["branch", "count", "elements", "entries", "event_time_ms", "follows", "key", "key_group", "key_range", "namespace", "null_elements", "op", "ordinal", "partition", "position", "records", "sources", "state", "time_ms", "value", "version"]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    ELEMENTS_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    EVENT_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUP_FIELD_NUMBER: _ClassVar[int]
    KEY_RANGE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NULL_ELEMENTS_FIELD_NUMBER: _ClassVar[int]
    OP_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    branch: BranchCall
    count: int
    elements: _containers.RepeatedScalarFieldContainer[bytes]
    entries: _containers.RepeatedCompositeFieldContainer[MapEntry]
    event_time_ms: int
    follows: int
    key: bytes
    key_group: int
    key_range: KeyRange
    namespace: Namespace
    null_elements: _containers.RepeatedScalarFieldContainer[int]
    op: MutationOp
    ordinal: int
    partition: int
    position: int
    records: _containers.RepeatedCompositeFieldContainer[JoinRecord]
    sources: _containers.RepeatedCompositeFieldContainer[NamespaceRef]
    state: int
    time_ms: int
    value: bytes
    version: int
    def __init__(self, ordinal: _Optional[int] = ..., state: _Optional[int] = ..., op: _Optional[_Union[MutationOp, str]] = ..., key: _Optional[bytes] = ..., namespace: _Optional[_Union[Namespace, _Mapping]] = ..., value: _Optional[bytes] = ..., elements: _Optional[_Iterable[bytes]] = ..., entries: _Optional[_Iterable[_Union[MapEntry, _Mapping]]] = ..., sources: _Optional[_Iterable[_Union[NamespaceRef, _Mapping]]] = ..., null_elements: _Optional[_Iterable[int]] = ..., event_time_ms: _Optional[int] = ..., records: _Optional[_Iterable[_Union[JoinRecord, _Mapping]]] = ..., branch: _Optional[_Union[BranchCall, _Mapping]] = ..., follows: _Optional[int] = ..., position: _Optional[int] = ..., key_group: _Optional[int] = ..., key_range: _Optional[_Union[KeyRange, _Mapping]] = ..., count: _Optional[int] = ..., time_ms: _Optional[int] = ..., version: _Optional[int] = ..., partition: _Optional[int] = ...) -> None: ...

class Namespace(_message.Message):
    __slots__ = ["value"]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    value: bytes
    def __init__(self, value: _Optional[bytes] = ...) -> None: ...

class NamespaceRef(_message.Message):
    __slots__ = ["namespace"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: Namespace
    def __init__(self, namespace: _Optional[_Union[Namespace, _Mapping]] = ...) -> None: ...

class Precondition(_message.Message):
    __slots__ = ["has_user_key", "key", "kind", "namespace", "state", "user_key", "value", "version"]
    HAS_USER_KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    USER_KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    has_user_key: bool
    key: bytes
    kind: PreconditionKind
    namespace: Namespace
    state: int
    user_key: bytes
    value: bytes
    version: int
    def __init__(self, state: _Optional[int] = ..., kind: _Optional[_Union[PreconditionKind, str]] = ..., key: _Optional[bytes] = ..., namespace: _Optional[_Union[Namespace, _Mapping]] = ..., has_user_key: bool = ..., user_key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., version: _Optional[int] = ...) -> None: ...

class Query(_message.Message):
    __slots__ = ["branch", "cursor", "feed_position", "feed_start", "key", "key_groups", "key_range", "keys_only", "kind", "limit", "namespace", "page_bytes", "reverse", "state", "tentative", "timer_share", "user_key", "watermark_ms"]
    BRANCH_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    FEED_POSITION_FIELD_NUMBER: _ClassVar[int]
    FEED_START_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_GROUPS_FIELD_NUMBER: _ClassVar[int]
    KEY_RANGE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    REVERSE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TENTATIVE_FIELD_NUMBER: _ClassVar[int]
    TIMER_SHARE_FIELD_NUMBER: _ClassVar[int]
    USER_KEY_FIELD_NUMBER: _ClassVar[int]
    WATERMARK_MS_FIELD_NUMBER: _ClassVar[int]
    branch: BranchQuery
    cursor: bytes
    feed_position: _jobs_pb2.FeedPosition
    feed_start: _jobs_pb2.FeedStart
    key: bytes
    key_groups: _common_pb2.Range
    key_range: KeyRange
    keys_only: bool
    kind: QueryKind
    limit: int
    namespace: Namespace
    page_bytes: int
    reverse: bool
    state: int
    tentative: Tentative
    timer_share: TimerShare
    user_key: bytes
    watermark_ms: int
    def __init__(self, state: _Optional[int] = ..., kind: _Optional[_Union[QueryKind, str]] = ..., key: _Optional[bytes] = ..., namespace: _Optional[_Union[Namespace, _Mapping]] = ..., user_key: _Optional[bytes] = ..., cursor: _Optional[bytes] = ..., limit: _Optional[int] = ..., page_bytes: _Optional[int] = ..., keys_only: bool = ..., branch: _Optional[_Union[BranchQuery, _Mapping]] = ..., key_range: _Optional[_Union[KeyRange, _Mapping]] = ..., reverse: bool = ..., key_groups: _Optional[_Union[_common_pb2.Range, _Mapping]] = ..., watermark_ms: _Optional[int] = ..., feed_start: _Optional[_Union[_jobs_pb2.FeedStart, str]] = ..., feed_position: _Optional[_Union[_jobs_pb2.FeedPosition, _Mapping]] = ..., tentative: _Optional[_Union[Tentative, _Mapping]] = ..., timer_share: _Optional[_Union[TimerShare, _Mapping]] = ...) -> None: ...

class ReadBatch(_message.Message):
    __slots__ = ["requests"]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    requests: _containers.RepeatedCompositeFieldContainer[ReadRequest]
    def __init__(self, requests: _Optional[_Iterable[_Union[ReadRequest, _Mapping]]] = ...) -> None: ...

class ReadRequest(_message.Message):
    __slots__ = ["consistency", "epoch", "incarnation", "metadata_revision", "queries", "replica", "route", "shard", "tag", "wait_ms"]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    METADATA_REVISION_FIELD_NUMBER: _ClassVar[int]
    QUERIES_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    consistency: Consistency
    epoch: int
    incarnation: int
    metadata_revision: int
    queries: _containers.RepeatedCompositeFieldContainer[Query]
    replica: ReplicaRead
    route: bool
    shard: int
    tag: int
    wait_ms: int
    def __init__(self, tag: _Optional[int] = ..., shard: _Optional[int] = ..., epoch: _Optional[int] = ..., incarnation: _Optional[int] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., metadata_revision: _Optional[int] = ..., queries: _Optional[_Iterable[_Union[Query, _Mapping]]] = ..., replica: _Optional[_Union[ReplicaRead, _Mapping]] = ..., route: bool = ..., wait_ms: _Optional[int] = ...) -> None: ...

class ReadResult(_message.Message):
    __slots__ = ["answers", "error", "tag", "token"]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[Answer]
    error: _common_pb2.ErrorDetail
    tag: int
    token: _common_pb2.Token
    def __init__(self, tag: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.ErrorDetail, _Mapping]] = ..., answers: _Optional[_Iterable[_Union[Answer, _Mapping]]] = ..., token: _Optional[_Union[_common_pb2.Token, _Mapping]] = ...) -> None: ...

class ReadResults(_message.Message):
    __slots__ = ["results"]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[ReadResult]
    def __init__(self, results: _Optional[_Iterable[_Union[ReadResult, _Mapping]]] = ...) -> None: ...

class ReplicaRead(_message.Message):
    __slots__ = ["at_least", "max_staleness_ms"]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    MAX_STALENESS_MS_FIELD_NUMBER: _ClassVar[int]
    at_least: _common_pb2.Token
    max_staleness_ms: int
    def __init__(self, max_staleness_ms: _Optional[int] = ..., at_least: _Optional[_Union[_common_pb2.Token, _Mapping]] = ...) -> None: ...

class ScanItem(_message.Message):
    __slots__ = ["entry", "expires_ms", "group", "holder", "key", "namespace"]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_MS_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    entry: MapEntry
    expires_ms: int
    group: int
    holder: Holder
    key: bytes
    namespace: Namespace
    def __init__(self, group: _Optional[int] = ..., key: _Optional[bytes] = ..., namespace: _Optional[_Union[Namespace, _Mapping]] = ..., entry: _Optional[_Union[MapEntry, _Mapping]] = ..., holder: _Optional[_Union[Holder, _Mapping]] = ..., expires_ms: _Optional[int] = ...) -> None: ...

class ScanPage(_message.Message):
    __slots__ = ["cursor", "items", "token"]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    cursor: bytes
    items: _containers.RepeatedCompositeFieldContainer[ScanItem]
    token: _common_pb2.Token
    def __init__(self, items: _Optional[_Iterable[_Union[ScanItem, _Mapping]]] = ..., cursor: _Optional[bytes] = ..., token: _Optional[_Union[_common_pb2.Token, _Mapping]] = ...) -> None: ...

class ScanRequest(_message.Message):
    __slots__ = ["consistency", "cursor", "epoch", "expiry", "filter_key", "filter_namespace", "holders", "incarnation", "key", "key_range", "keys_only", "limit", "metadata_revision", "namespace", "page_bytes", "page_items", "peek", "range", "replica", "reverse", "shard", "state"]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    EXPIRY_FIELD_NUMBER: _ClassVar[int]
    FILTER_KEY_FIELD_NUMBER: _ClassVar[int]
    FILTER_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    KEYS_ONLY_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_RANGE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    METADATA_REVISION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAGE_ITEMS_FIELD_NUMBER: _ClassVar[int]
    PEEK_FIELD_NUMBER: _ClassVar[int]
    RANGE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    REVERSE_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    consistency: Consistency
    cursor: bytes
    epoch: int
    expiry: bool
    filter_key: bool
    filter_namespace: bool
    holders: bool
    incarnation: int
    key: bytes
    key_range: KeyRange
    keys_only: bool
    limit: int
    metadata_revision: int
    namespace: Namespace
    page_bytes: int
    page_items: int
    peek: bool
    range: _common_pb2.Range
    replica: ReplicaRead
    reverse: bool
    shard: int
    state: int
    def __init__(self, shard: _Optional[int] = ..., epoch: _Optional[int] = ..., incarnation: _Optional[int] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., state: _Optional[int] = ..., range: _Optional[_Union[_common_pb2.Range, _Mapping]] = ..., filter_namespace: bool = ..., namespace: _Optional[_Union[Namespace, _Mapping]] = ..., keys_only: bool = ..., page_items: _Optional[int] = ..., page_bytes: _Optional[int] = ..., limit: _Optional[int] = ..., cursor: _Optional[bytes] = ..., filter_key: bool = ..., key: _Optional[bytes] = ..., metadata_revision: _Optional[int] = ..., replica: _Optional[_Union[ReplicaRead, _Mapping]] = ..., peek: bool = ..., holders: bool = ..., key_range: _Optional[_Union[KeyRange, _Mapping]] = ..., reverse: bool = ..., expiry: bool = ...) -> None: ...

class Tentative(_message.Message):
    __slots__ = ["mutations"]
    MUTATIONS_FIELD_NUMBER: _ClassVar[int]
    mutations: _containers.RepeatedCompositeFieldContainer[Mutation]
    def __init__(self, mutations: _Optional[_Iterable[_Union[Mutation, _Mapping]]] = ...) -> None: ...

class TimerShare(_message.Message):
    __slots__ = ["of", "partitions"]
    OF_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    of: int
    partitions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, partitions: _Optional[_Iterable[int]] = ..., of: _Optional[int] = ...) -> None: ...

class WriteBatch(_message.Message):
    __slots__ = ["requests"]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    requests: _containers.RepeatedCompositeFieldContainer[WriteRequest]
    def __init__(self, requests: _Optional[_Iterable[_Union[WriteRequest, _Mapping]]] = ...) -> None: ...

class WriteRequest(_message.Message):
    __slots__ = ["atomic", "barrier_seen", "epoch", "exact_incarnation", "floor", "incarnation", "metadata_revision", "mutations", "ownership", "preconditions", "previous", "route", "sequence", "session", "shard", "tag"]
    ATOMIC_FIELD_NUMBER: _ClassVar[int]
    BARRIER_SEEN_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    EXACT_INCARNATION_FIELD_NUMBER: _ClassVar[int]
    FLOOR_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    METADATA_REVISION_FIELD_NUMBER: _ClassVar[int]
    MUTATIONS_FIELD_NUMBER: _ClassVar[int]
    OWNERSHIP_FIELD_NUMBER: _ClassVar[int]
    PRECONDITIONS_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    atomic: bool
    barrier_seen: int
    epoch: int
    exact_incarnation: bool
    floor: int
    incarnation: int
    metadata_revision: int
    mutations: _containers.RepeatedCompositeFieldContainer[Mutation]
    ownership: _jobs_pb2.Ownership
    preconditions: _containers.RepeatedCompositeFieldContainer[Precondition]
    previous: int
    route: bool
    sequence: int
    session: int
    shard: int
    tag: int
    def __init__(self, tag: _Optional[int] = ..., shard: _Optional[int] = ..., epoch: _Optional[int] = ..., incarnation: _Optional[int] = ..., session: _Optional[int] = ..., sequence: _Optional[int] = ..., previous: _Optional[int] = ..., floor: _Optional[int] = ..., barrier_seen: _Optional[int] = ..., atomic: bool = ..., metadata_revision: _Optional[int] = ..., preconditions: _Optional[_Iterable[_Union[Precondition, _Mapping]]] = ..., mutations: _Optional[_Iterable[_Union[Mutation, _Mapping]]] = ..., route: bool = ..., exact_incarnation: bool = ..., ownership: _Optional[_Union[_jobs_pb2.Ownership, _Mapping]] = ...) -> None: ...

class WriteResult(_message.Message):
    __slots__ = ["error", "replayed", "tag", "token"]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    REPLAYED_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    error: _common_pb2.ErrorDetail
    replayed: bool
    tag: int
    token: _common_pb2.Token
    def __init__(self, tag: _Optional[int] = ..., error: _Optional[_Union[_common_pb2.ErrorDetail, _Mapping]] = ..., token: _Optional[_Union[_common_pb2.Token, _Mapping]] = ..., replayed: bool = ...) -> None: ...

class WriteResults(_message.Message):
    __slots__ = ["results"]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[WriteResult]
    def __init__(self, results: _Optional[_Iterable[_Union[WriteResult, _Mapping]]] = ...) -> None: ...

class MutationOp(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class PreconditionKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class QueryKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
