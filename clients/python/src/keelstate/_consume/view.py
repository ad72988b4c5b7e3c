"""What a batch knows of one state of one key."""

from collections.abc import Sequence

from .._codecs import INT64
from .._wire import VARINT, tag
from ..v1 import common_pb2
from ..v1 import state_pb2 as pb

_MAX_FOLDED = 64  # up to how many elements adds are joined into one mutation

Place = tuple[bytes | None, bytes]  # the namespace and user key of a value, an accumulator or a map entry
Known = tuple[bool, bool, bytes]  # found, null and value, as in the answer to QUERY_KIND_GET
PLAIN: Place = None, b""
_ABSENT = False, False, b""
_PUT = pb.Mutation(op=pb.MUTATION_OP_VALUE_PUT).SerializeToString() + tag(pb.Mutation.VALUE_FIELD_NUMBER)


class Put:
    """Stands for the Mutation that sets a value, which takes much longer to make and encode."""

    __slots__ = ("cell", "value")
    op, time_ms = pb.MUTATION_OP_VALUE_PUT, 0

    def __init__(self, cell: bytes, value: bytes) -> None:
        self.cell, self.value = cell, value

    def SerializeToString(self) -> bytes:
        return b"".join((self.cell, _PUT, VARINT[len(self.value)], self.value))


Write = pb.Mutation | Put


class State:
    """What a transaction needs of a declaration."""

    def __init__(self, declared: common_pb2.Declaration, key_type: str) -> None:
        kind, ttl, function = declared.kind, declared.ttl_options, declared.function
        self.id, self.key_type = declared.id, declared.key_type
        self.name = f"{declared.keyspace}/{declared.name}"
        self.takes_part = self.key_type == key_type and kind not in (
            common_pb2.STATE_KIND_BRANCHED, common_pb2.STATE_KIND_JOB)
        # What precedes the length of a key. A Precondition has the field numbers of a Query.
        self.query_head = pb.Query(state=self.id).SerializeToString() + tag(pb.Query.KEY_FIELD_NUMBER)
        self.write_head = pb.Mutation(state=self.id).SerializeToString() + tag(pb.Mutation.KEY_FIELD_NUMBER)
        self.is_map = kind == common_pb2.STATE_KIND_MAP
        self.in_event_time, self.has_feed = ttl.event_time, declared.HasField("feed")
        # The bytes of one place answer a query, and a condition on them can check it.
        self.has_points = (self.is_map or kind == common_pb2.STATE_KIND_VALUE) and not ttl.return_expired
        self.sums = function == "sum" and declared.value_type == "int64"
        self.totals = (self.sums or function == "count") and not (ttl.return_expired or ttl.event_time)


class View:
    """`opaque` says that a write may have changed places which are not known."""

    __slots__ = ("state", "writes", "known", "opaque")

    def __init__(self, state: State) -> None:
        self.state, self.opaque = state, False
        self.writes: list[Write] = []
        self.known: dict[Place, Known] = {}

    def put(self, key: bytes, namespace: pb.Namespace | None, value: bytes) -> Put | None:
        """Set a value without an event time, and return what has to be sent."""
        self.known[PLAIN if namespace is None else (namespace.value, b"")] = True, False, value
        cell = self.state.write_head + VARINT[len(key)] + key
        if namespace is not None:
            cell += pb.Mutation(namespace=namespace).SerializeToString()
        last = self.writes[-1] if self.writes and not self.state.has_feed else None
        if isinstance(last, Put) and last.cell == cell:
            last.value = value
            return None
        self.writes.append(put := Put(cell, value))
        return put

    def write(self, op: int, mutation: pb.Mutation) -> bool:
        """Say whether the mutation has to be sent."""
        namespace = mutation.namespace.value if mutation.HasField("namespace") else None
        at = namespace, b""
        if op == pb.MUTATION_OP_VALUE_PUT:
            self.known[at] = True, False, mutation.value
        elif op == pb.MUTATION_OP_CLEAR and not self.state.is_map:
            self.known[at] = _ABSENT
        elif op in (pb.MUTATION_OP_MAP_PUT, pb.MUTATION_OP_MAP_REMOVE):
            for entry in mutation.entries:
                self.known[namespace, entry.user_key] = op == pb.MUTATION_OP_MAP_PUT, entry.null, entry.value
        elif op == pb.MUTATION_OP_ADD:
            if (before := self.known.pop(at, None)) and (after := self._added(before, mutation.elements)):
                self.known[at] = after
        else:
            self.opaque = True
            self.known.clear()
        if self.writes and self._absorb(op, mutation, namespace):
            return False
        self.writes.append(mutation)
        return True

    def _added(self, before: Known, elements: Sequence[bytes]) -> Known | None:
        """Return a count or an integer sum after an add, or None if only the shard can tell."""
        if not self.state.totals:
            return None
        found, _, value = before
        total = INT64.decode(value) if found else 0
        for element in elements:
            total += INT64.decode(element) if self.state.sums and len(element) == 8 else 1
            if not -1 << 63 <= total < 1 << 63:
                return None
        return found or len(elements) > 0, False, INT64.encode(total)

    def _absorb(self, op: int, mutation: pb.Mutation, namespace: bytes | None) -> bool:
        """Make the last write do what the mutation does too, where no reader can tell."""
        last = self.writes[-1]
        if (self.state.has_feed or isinstance(last, Put) or last.op != op
                or last.HasField("event_time_ms") or mutation.HasField("event_time_ms")
                or namespace != (last.namespace.value if last.HasField("namespace") else None)):
            return False
        if op == pb.MUTATION_OP_VALUE_PUT:
            last.value = mutation.value
        elif op == pb.MUTATION_OP_TIMER_SET and last.time_ms == mutation.time_ms:
            last.partition = mutation.partition
        elif op == pb.MUTATION_OP_ADD and len(last.elements) + len(mutation.elements) <= _MAX_FOLDED:
            last.elements.extend(mutation.elements)
        else:
            return False
        return True
