"""How far the jobs of a keyspace let its event time advance. Times are as an Entry has them."""

from collections.abc import Iterable

from ._api import Api
from ._errors import InvalidArgument
from ._groups import ask_each, checked_groups
from ._positions import Position
from ._progress import Place, Progress
from ._spans import job_watermark, lowest, stored_spans
from ._steps import one_timeout
from ._survey import Partition, Survey, watermark_time
from .v1 import common_pb2
from .v1 import state_pb2 as pb


@one_timeout
async def stored_survey(api: Api, job: int, key_groups: range | None = None) -> Survey:
    """Read the positions of key groups, also of those that were never acquired."""
    groups = await checked_groups(api, key_groups)
    stored = dict.fromkeys(groups, b"")
    for reply in await ask_each(api, pb.Query(state=job, kind=pb.QUERY_KIND_OWNERS), groups):
        stored.update((owner.key_group, owner.position) for owner in reply.answer.owners)
    shared = {data: Place(0, Position(data)) for data in stored.values()}
    return Progress(groups, {group: shared[data] for group, data in stored.items()}).survey()


@one_timeout
async def stored_partitions(api: Api, job: int, key_groups: range | None) -> list[Partition]:
    groups, count = await checked_groups(api, key_groups), await api.key_groups()
    if spans := await stored_spans(api, job, api.connection.deadline()):
        lows = {name: lowest(spans[name], groups) for name in sorted(spans)}
        return [Partition(name, range(count), low.next, watermark_time(low.watermark), low.idle)
                for name, low in lows.items()]
    return (await stored_survey(api, job, groups)).partitions(count)


@one_timeout
async def stored_watermark(api: Api, job: int) -> int | None:
    """Return None if the job stores no watermarks."""
    if spans := await stored_spans(api, job, api.connection.deadline()):
        return job_watermark(spans, await api.key_groups())
    survey = await stored_survey(api, job)
    return survey.watermark() if survey.has_watermarks() else None


async def other_jobs(api: Api, states: Iterable[common_pb2.Declaration], own: int = 0) -> dict[str, int]:
    """Return the watermarks of the jobs that store any, by name."""
    reached = {}
    for state in states:
        if state.kind == common_pb2.STATE_KIND_JOB and state.id != own:
            try:
                watermark = await stored_watermark(api, state.id)
            except InvalidArgument:  # it has positions of its own
                continue
            if watermark is not None:
                reached[state.name] = watermark
    return reached


async def safe_watermark(api: Api, states: list[common_pb2.Declaration], job: int) -> int:
    """Return the latest time that all jobs have reached and at which no event timer is due."""
    safe = min([await stored_watermark(api, job) or 0, *(await other_jobs(api, states, job)).values()])
    # Timers are read second, so they include those of all records before the watermark.
    for state in states:
        if safe and state.kind == common_pb2.STATE_KIND_EVENT_TIMERS:
            query = pb.Query(state=state.id, kind=pb.QUERY_KIND_DUE_TIMERS, watermark_ms=safe - 1, limit=1)
            replies = await ask_each(api, query, None)
            safe = min((timer.time_ms for reply in replies for timer in reply.answer.timers), default=safe)
    return safe
