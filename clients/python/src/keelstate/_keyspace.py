"""Declaring and opening keyed state."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Generic

from ._api import Api
from ._codecs import BYTES, Codec, check_codecs
from ._errors import Error, invalid
from ._join import JOIN_KINDS
from ._keygroups import key_hashes
from ._states import K, MapCore, event_time_ms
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


class KeyspaceCore(Generic[K]):
    """The methods that open a state return the first arguments of its handle."""

    def __init__(self, api: Api, name: str, keys: Codec[K]) -> None:
        check_codecs(keys=keys)
        self._api, self._name, self._keys = api, name, keys

    async def _value(self, name: str, values: Codec[Any], ttl: TTL | None) -> tuple[Api, int, Codec[K]]:
        return await self._open(name, values, ttl, kind=common_pb2.STATE_KIND_VALUE)

    async def _list(self, name: str, elements: Codec[Any], ttl: TTL | None) -> tuple[Api, int, Codec[K]]:
        return await self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_LIST)

    async def _map(self, name: str, user_keys: Codec[Any], values: Codec[Any],
                   ttl: TTL | None) -> tuple[Api, int, Codec[K]]:
        check_codecs(user_keys=user_keys)
        return await self._open(name, values, ttl, kind=common_pb2.STATE_KIND_MAP,
                                user_key_type=user_keys.type_name)

    async def _reducing(self, name: str, function: str, elements: Codec[Any],
                        ttl: TTL | None) -> tuple[Api, int, Codec[K]]:
        return await self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_REDUCING, function=function)

    async def _aggregating(self, name: str, function: str, elements: Codec[Any], result: Codec[Any],
                           ttl: TTL | None) -> tuple[Api, int, Codec[K]]:
        check_codecs(elements=elements, result=result)
        expected = _RESULT_TYPES.get(function.partition("(")[0].strip(), elements.type_name)
        if result.type_name != expected:
            raise invalid(f"{function} returns {expected}, not {result.type_name}", "result")
        return await self._open(name, elements, ttl, kind=common_pb2.STATE_KIND_AGGREGATING,
                                function=function)

    async def _join(self, name: str, kind: str, left: Codec[Any], right: Codec[Any],
                    ttl: TTL | None) -> MapCore[K, bytes, bytes]:
        check_codecs(left=left, right=right)
        if not isinstance(kind, str) or kind not in JOIN_KINDS:
            raise invalid(f"use one of {', '.join(map(repr, JOIN_KINDS))}, not {kind!r}", "kind")
        return MapCore(*await self._map(name, BYTES, BYTES, ttl), BYTES, BYTES)

    async def _key_group(self, key: K) -> int:
        return key_hashes(self._keys.type_name)[self._keys.encode(key)] % await self._api.key_groups()

    async def _advance_watermark(self, event_time: datetime) -> None:
        api = self._api
        states = [d.id for d in (await self._states()).values() if d.ttl_options.event_time]
        if not states:
            raise Error("undeclared_state", "no state has a TTL in event time; declare one", self._name)
        # A shard that knows the newest state knows the others too.
        watermark = state_pb2.Mutation(
            op=state_pb2.MUTATION_OP_WATERMARK, state=max(states), event_time_ms=event_time_ms(event_time))
        for send, (keyspace, era) in api.before_watermark.copy().items():
            if era is not api.connection.eras.current:  # the caller may have abandoned that Joiner
                api.before_watermark.pop(send, None)
            elif keyspace == self._name:
                await send()
        await api.writer.flush(api.connection.deadline())
        await api.write_routed([watermark], in_session=False)

    async def _states(self) -> dict[str, common_pb2.Declaration]:
        request = cluster_pb2.ListStatesRequest(keyspace=self._name)
        reply = await self._api.call("Cluster/ListStates", request, cluster_pb2.ListStatesResponse)
        self._api.connection.saw(revision=reply.revision)
        return {d.name: d for d in reply.declarations if d.keyspace == self._name}

    async def _open(self, name: str, values: Codec[Any], ttl: TTL | None,
                    **wanted: Any) -> tuple[Api, int, Codec[K]]:
        check_codecs(values=values)
        if not isinstance(ttl, TTL | None):
            raise invalid(f"write it like keelstate.TTL(timedelta(seconds=30)), not {ttl!r}", "ttl")
        wanted.update(key_type=self._keys.type_name, value_type=values.type_name)
        if ttl is not None:
            wanted.update(ttl_ms=ttl.duration // _MILLISECOND, ttl_options=common_pb2.TtlOptions(
                refresh_on_read=ttl.refresh_on_read, event_time=ttl.event_time))
        # Look first: the caller may lack the role to declare.
        state = (await self._states()).get(name)
        if not state or any(getattr(state, field) != value for field, value in wanted.items()):
            request = cluster_pb2.DeclareStateRequest(
                declaration=common_pb2.Declaration(keyspace=self._name, name=name, **wanted))
            reply = await self._api.call(
                "Cluster/DeclareState", request, cluster_pb2.DeclareStateResponse, writes=True)
            self._api.connection.saw(revision=reply.revision)
            state = reply.declaration
        self._api.declared(state)
        return self._api, state.id, self._keys
