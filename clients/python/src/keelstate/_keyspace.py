"""Declaring and opening keyed state."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from ._api import Api
from ._codecs import BYTES, INT64, Codec, check_codecs
from ._era import Era
from ._errors import Error, PreconditionFailed, check_texts, invalid
from ._groups import watermark_of
from ._intercept import refuse_in_function
from ._join import JOIN_KINDS
from ._keygroups import key_hashes
from ._states import MapCore
from ._steps import one_timeout
from ._times import MILLISECOND, event_time_ms
from ._watermarks import other_jobs, safe_watermark
from .v1 import cluster_pb2, common_pb2, state_pb2

type _Opened[K] = tuple[Api, int, Codec[K]]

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
        if not isinstance(self.duration, timedelta) or self.duration < MILLISECOND:
            raise invalid("use a timedelta of at least one millisecond", "ttl")


@dataclass(frozen=True)
class Feed:
    """The retention of a change feed; see docs/change-feed.md. `max_bytes` is for all shards together.

    None keeps the limit of an existing feed. A new one gets 24 hours and 1 GiB.
    """

    max_age: timedelta | None = None
    max_bytes: int | None = None

    def __post_init__(self) -> None:
        age, size = self.max_age, self.max_bytes
        if age is not None and (not isinstance(age, timedelta) or age < timedelta(seconds=1)):
            raise invalid(f"use a timedelta from 1 s to 100 years, not {self.max_age!r}", "feed.max_age")
        if size is not None and (type(size) is not int or not 1 << 20 <= size < 1 << 63):
            raise invalid(f"use a number of bytes from 1 MiB, not {self.max_bytes!r}", "feed.max_bytes")


class KeyspaceCore[K]:
    """The methods that open a state return the first arguments of its handle."""

    def __init__(self, api: Api, name: str, keys: Codec[K]) -> None:
        check_codecs(keys=keys)
        check_texts(name=name)
        self._api, self._name, self._keys = api, name, keys

    async def _value(self, name: str, values: Codec[Any], ttl: TTL | None, feed: Feed | None) -> _Opened[K]:
        return await self._open(name, values, ttl, feed, kind=common_pb2.STATE_KIND_VALUE)

    async def _list(self, name: str, elements: Codec[Any], ttl: TTL | None, feed: Feed | None) -> _Opened[K]:
        return await self._open(name, elements, ttl, feed, kind=common_pb2.STATE_KIND_LIST)

    async def _map(self, name: str, user_keys: Codec[Any], values: Codec[Any], ttl: TTL | None,
                   feed: Feed | None) -> _Opened[K]:
        check_codecs(user_keys=user_keys)
        return await self._open(name, values, ttl, feed, kind=common_pb2.STATE_KIND_MAP,
                                user_key_type=user_keys.type_name)

    async def _reducing(self, name: str, function: str, elements: Codec[Any], ttl: TTL | None,
                        feed: Feed | None) -> _Opened[K]:
        return await self._open(name, elements, ttl, feed, kind=common_pb2.STATE_KIND_REDUCING,
                                function=function)

    async def _aggregating(self, name: str, function: str, elements: Codec[Any], result: Codec[Any],
                           ttl: TTL | None, feed: Feed | None) -> _Opened[K]:
        check_codecs(elements=elements, result=result)
        check_texts(function=function)
        expected = _RESULT_TYPES.get(function.partition("(")[0].strip(), elements.type_name)
        if result.type_name != expected:
            raise invalid(f"{function} returns {expected}, not {result.type_name}", "result")
        return await self._open(name, elements, ttl, feed, kind=common_pb2.STATE_KIND_AGGREGATING,
                                function=function)

    async def _job(self, name: str) -> _Opened[K]:
        return await self._open(name, BYTES, None, None, kind=common_pb2.STATE_KIND_JOB)

    async def _event_timers(self, name: str) -> _Opened[K]:
        return await self._open(name, INT64, None, None, kind=common_pb2.STATE_KIND_EVENT_TIMERS)

    async def _processing_timers(self, name: str) -> _Opened[K]:
        return await self._open(name, INT64, None, None, kind=common_pb2.STATE_KIND_PROCESSING_TIMERS)

    async def _join(self, name: str, kind: str, left: Codec[Any], right: Codec[Any],
                    ttl: TTL | None) -> MapCore[K, bytes, bytes]:
        check_codecs(left=left, right=right)
        if not isinstance(kind, str) or kind not in JOIN_KINDS:
            raise invalid(f"use one of {', '.join(map(repr, JOIN_KINDS))}, not {kind!r}", "kind")
        return MapCore(*await self._map(name, BYTES, BYTES, ttl, None), BYTES, BYTES)

    async def _key_group(self, key: K) -> int:
        return key_hashes(self._keys.type_name)[self._keys.encode(key)] % await self._api.key_groups()

    async def _newest_in_event_time(self) -> tuple[int, list[common_pb2.Declaration]]:
        """Return it with all states. A shard that knows the newest state knows the others too."""
        states = list((await self._states()).values())
        if not (timed := [d.id for d in states if d.ttl_options.event_time]):
            raise Error("undeclared_state", "no state has a TTL in event time; declare one", self._name)
        return max(timed), states

    @one_timeout
    async def _watermark(self) -> datetime | None:
        newest, _ = await self._newest_in_event_time()
        return await watermark_of(self._api, newest)

    @one_timeout
    async def _advance_watermark(self, event_time: datetime) -> None:
        began, (newest, states) = self._api.connection.eras.current, await self._newest_in_event_time()
        ms = event_time_ms(event_time)
        for name, reached in (await other_jobs(self._api, states)).items():
            if ms >= reached:
                raise PreconditionFailed(
                    "precondition_failed", f"the job {name!r} has not reached it, and would lose state; use "
                    "Job.advance_watermark, or see what holds it back with: keelctl job partitions",
                    "event_time")
        await self._send_watermark(newest, ms, began)

    @one_timeout
    async def _follow_job(self, job: int) -> int:
        began, (newest, states) = self._api.connection.eras.current, await self._newest_in_event_time()
        if safe := await safe_watermark(self._api, states, job):
            await self._send_watermark(newest, safe - 1, began)
        return safe

    async def _send_watermark(self, state: int, ms: int, began: Era) -> None:
        """It belongs to the era in which it was worked out, so it does not outlive a rollback."""
        api = self._api
        refuse_in_function(api, "a consumer advances the watermark itself; leave that out of its function")
        watermark = state_pb2.Mutation(op=state_pb2.MUTATION_OP_WATERMARK, state=state, event_time_ms=ms)
        for send, (keyspace, era) in api.before_watermark.copy().items():
            if era is not api.connection.eras.current:  # the caller may have abandoned that Joiner
                api.before_watermark.pop(send, None)
            elif keyspace == self._name:
                await send()
        await api.writer.flush(api.connection.deadline())
        await api.write_routed([watermark], in_session=False, began=began)

    async def _states(self, deadline: float | None = None) -> dict[str, common_pb2.Declaration]:
        request = cluster_pb2.ListStatesRequest(keyspace=self._name, jobs_and_timers=True)
        reply = await self._api.call(
            "Cluster/ListStates", request, cluster_pb2.ListStatesResponse, deadline=deadline)
        self._api.connection.saw(revision=reply.revision)
        return {d.name: d for d in reply.declarations if d.keyspace == self._name}

    async def _open(self, name: str, values: Codec[Any], ttl: TTL | None, feed: Feed | None,
                    **wanted: Any) -> _Opened[K]:
        check_codecs(values=values)
        check_texts(name=name, function=wanted.get("function", ""))
        if not isinstance(ttl, TTL | None):
            raise invalid(f"write it like keelstate.TTL(timedelta(seconds=30)), not {ttl!r}", "ttl")
        if not isinstance(feed, Feed | None):
            raise invalid(f"write it like keelstate.Feed(timedelta(hours=1)), not {feed!r}", "feed")
        wanted.update(key_type=self._keys.type_name, value_type=values.type_name)
        if ttl is not None:
            wanted.update(ttl_ms=ttl.duration // MILLISECOND, ttl_options=common_pb2.TtlOptions(
                refresh_on_read=ttl.refresh_on_read, event_time=ttl.event_time))
        # Look first: the caller may lack the role to declare.
        deadline = self._api.connection.deadline()
        state = (await self._states(deadline)).get(name)
        differs = not state or any(getattr(state, field) != value for field, value in wanted.items())
        if feed is not None:
            age, size = feed.max_age // MILLISECOND if feed.max_age else 0, feed.max_bytes or 0
            wanted.update(feed=common_pb2.Feed(retention_ms=age, retention_bytes=size))
            have = state.feed if state else common_pb2.Feed()
            same = have.id and age in (0, have.retention_ms) and size in (0, have.retention_bytes)
            differs = differs or not same
        if not state or differs:
            state = await self._declare(name, deadline, **wanted)
        self._api.declared(state)
        return self._api, state.id, self._keys

    async def _remove_feed(self, name: str) -> None:
        deadline = self._api.connection.deadline()
        if (state := (await self._states(deadline)).get(name)) is None:
            raise Error("undeclared_state", f"{self._name} has no state {name!r}; check the name", "name")
        if state.HasField("feed"):
            await self._declare(
                name, deadline, remove_feed=True, kind=state.kind, key_type=state.key_type,
                function=state.function, user_key_type=state.user_key_type, value_type=state.value_type,
                codec_version=0 if state.schema else state.codec_version)

    async def _declare(self, name: str, deadline: float, **fields: Any) -> common_pb2.Declaration:
        request = cluster_pb2.DeclareStateRequest(
            declaration=common_pb2.Declaration(keyspace=self._name, name=name, **fields))
        reply = await self._api.call(
            "Cluster/DeclareState", request, cluster_pb2.DeclareStateResponse, writes=True, deadline=deadline)
        self._api.connection.saw(revision=reply.revision)
        return reply.declaration
