"""Declaring and opening keyed state."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Generic

from ._codecs import Codec, check_codecs
from ._errors import Error, invalid
from ._routed import Routed
from ._states import Fold, K, List, Map, R, U, V, Value, event_time_ms
from .v1 import cluster_pb2, common_pb2, state_pb2

_MILLISECOND = timedelta(milliseconds=1)
# The other functions return the type of their elements.
_RESULT_TYPES = {"count": "int64", "distinct": "int64", "mean": "float64", "variance": "float64",
                 "quantiles": "json", "topk": "json"}


@dataclass(frozen=True)
class TTL:
    """A time to live; see docs/ttl.md."""

    duration: timedelta
    refresh_on_read: bool = False
    event_time: bool = False

    def __post_init__(self) -> None:
        if not isinstance(self.duration, timedelta) or self.duration < _MILLISECOND:
            raise invalid("use a timedelta of at least one millisecond", "ttl")


class Keyspace(Generic[K]):
    """States with one key type. Each method opens a state, and declares it if it is new.

    A `ttl` replaces that of an existing state; without one the state keeps its own.
    """

    def __init__(self, api: Routed, name: str, keys: Codec[K]) -> None:
        self._api, self._name, self._keys = api, name, keys

    def value(self, name: str, values: Codec[V], *, ttl: TTL | None = None) -> Value[K, V]:
        state = self._open(name, values, ttl, kind=common_pb2.STATE_KIND_VALUE)
        return Value(self._api, state, self._keys, values, values)

    def list(self, name: str, elements: Codec[V], *, ttl: TTL | None = None) -> List[K, V]:
        state = self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_LIST)
        return List(self._api, state, self._keys, elements)

    def map(self, name: str, user_keys: Codec[U], values: Codec[V], *,
            ttl: TTL | None = None) -> Map[K, U, V]:
        check_codecs(user_keys=user_keys)
        state = self._open(name, values, ttl, kind=common_pb2.STATE_KIND_MAP,
                           user_key_type=user_keys.type_name)
        return Map(self._api, state, self._keys, user_keys, values)

    def reducing(self, name: str, function: str, elements: Codec[V], *,
                 ttl: TTL | None = None) -> Fold[K, V, V]:
        """The functions are sum, min, max, first, last, concat, bit-and and bit-or."""
        state = self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_REDUCING, function=function)
        return Fold(self._api, state, self._keys, elements, elements)

    def aggregating(self, name: str, function: str, elements: Codec[V], result: Codec[R], *,
                    ttl: TTL | None = None) -> Fold[K, V, R]:
        """The functions are count, sum, min, max, mean, variance, distinct, quantiles(q,...) and topk(k)."""
        check_codecs(elements=elements, result=result)
        expected = _RESULT_TYPES.get(function.partition("(")[0].strip(), elements.type_name)
        if result.type_name != expected:
            raise invalid(f"{function} returns {expected}, not {result.type_name}", "result")
        state = self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_AGGREGATING, function=function)
        return Fold(self._api, state, self._keys, elements, result)

    def advance_watermark(self, event_time: datetime) -> None:
        """Tell every shard that event time has reached this point. It is safe to repeat."""
        states = [d.id for d in self._states().values() if d.ttl_options.event_time]
        if not states:
            raise Error("undeclared_state", "no state has a TTL in event time; declare one", self._name)
        # A shard that knows the newest state knows the others too.
        watermark = state_pb2.Mutation(
            op=state_pb2.MUTATION_OP_WATERMARK, state=max(states), event_time_ms=event_time_ms(event_time))
        self._api.write(watermark, in_session=False)

    def _states(self) -> dict[str, common_pb2.Declaration]:
        request = cluster_pb2.ListStatesRequest(keyspace=self._name)
        reply = self._api.connection.call("Cluster/ListStates", request, cluster_pb2.ListStatesResponse)
        self._api.connection.saw(revision=reply.revision)
        return {d.name: d for d in reply.declarations if d.keyspace == self._name}

    def _open(self, name: str, values: Codec[Any], ttl: TTL | None, **wanted: Any) -> int:
        check_codecs(values=values)
        if not isinstance(ttl, TTL | None):
            raise invalid(f"write it like keelstate.TTL(timedelta(seconds=30)), not {ttl!r}", "ttl")
        wanted.update(key_type=self._keys.type_name, value_type=values.type_name)
        if ttl is not None:
            wanted.update(ttl_ms=ttl.duration // _MILLISECOND, ttl_options=common_pb2.TtlOptions(
                refresh_on_read=ttl.refresh_on_read, event_time=ttl.event_time))
        # Look first: the caller may lack the role to declare.
        existing = self._states().get(name)
        if existing and all(getattr(existing, field) == value for field, value in wanted.items()):
            return existing.id
        request = cluster_pb2.DeclareStateRequest(
            declaration=common_pb2.Declaration(keyspace=self._name, name=name, **wanted))
        reply = self._api.connection.call(
            "Cluster/DeclareState", request, cluster_pb2.DeclareStateResponse, writes=True)
        self._api.connection.saw(revision=reply.revision)
        return reply.declaration.id
