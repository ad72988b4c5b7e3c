"""Acquiring partitions, and letting go of them. No flight is under way meanwhile."""

from .._errors import Error, invalid
from .._owner import process_label
from .._spans import Spans, tile
from .holding import Holding, Partition
from .problems import Fatal, Interrupted, Problem
from .truncation import first_read, truncated


def acquire(holding: Holding) -> None:
    """Fence the previous workers of the assigned partitions that this one does not hold yet."""
    stored, label, topic = holding.verify(), process_label(), holding.options.topic
    for name in stored:
        if not holding.options.is_of_topic(name):
            raise Fatal(Error("conflict", f"the job has read the partition {name!r}, which is not of the "
                              f"topic {topic}; use another group, or remove the old partitions with: "
                              "keelctl job forget", holding.store.job.name))
    holding.measure()
    holding.raise_watermark(stored)
    fresh = {n: _plan(holding, n, stored) for n in holding.worker.assigned if n not in holding.partitions}
    timers = tuple(holding.worker.runner.timers)
    holding.write({span: span.sent._replace(label=label, timers=timers, starved=False)
                   for partition in fresh.values() for span in partition.spans}, in_order=True)
    holding.partitions.update(fresh)
    for partition in fresh.values():
        _check_position(holding, partition)
        partition.next = partition.polled = min(partition.offsets())
        partition.watermark = min(span.stored.watermark for span in partition.spans)
    _seek(holding)


def release(holding: Holding, gone: set[int]) -> None:
    holding.write({span: holding.caught_up(span)._replace(label="", starved=False)
                   for number in gone for span in holding.partitions[number].spans})
    holding.commit()
    holding.partitions = {number: p for number, p in holding.partitions.items() if number not in gone}
    holding.queue = [entry for entry in holding.queue if entry.partition not in gone]
    _seek(holding)


def _seek(holding: Holding) -> None:
    for partition in holding.partitions.values():
        partition.checked = 0
    offsets = {number: first_read(holding, p) for number, p in holding.partitions.items()}
    holding.worker.topic.seek(holding.extent.id, offsets)


def _plan(holding: Holding, number: int, stored: Spans) -> Partition:
    """Plan a span for each shard. Key groups without a position get the one at which a new job starts."""
    name, extent = holding.name_of(number), holding.extent
    if number >= len(extent.offsets):
        raise Interrupted(f"the group has assigned partition {number}, which the topic does not have")
    has = extent.offsets[number]
    start = holding.options.start.get(number, has.start)
    if name not in stored and not has.start <= start <= has.stop:
        raise Fatal(invalid(f"{name} has no offset {start}; use one from {has.start} to {has.stop}", "start"))
    tiles, lost = tile(stored.get(name, ()), [s.start for s in holding.shards], holding.store.key_groups)
    partition = Partition(number, name, [
        t if t.committed_ms else t._replace(partition=name, next=start, source=extent.id) for t in tiles])
    if lost:
        holding.report(Problem(
            "lost", "a recovery has lost the position of some key groups; restore a checkpoint, let "
            f"on_problem accept that those key groups start anew, or {holding.reset_remedy(partition, 'N')}",
            holding.options.topic, number, start))
    return partition


def _check_position(holding: Holding, partition: Partition) -> None:
    """Report it if the topic lacks the job's offset, and then go to the oldest."""
    source, has = holding.extent.id, holding.extent.offsets[partition.number]
    foreign = [s for s in partition.spans if s.stored.source not in ("", source)]
    if any(s.stored.next > has.stop and s not in foreign for s in partition.spans):
        raise truncated(holding, partition, max(partition.offsets()), "N",
                        f"it has only the offsets [{has.start}, {has.stop}); N is its end if nothing was "
                        "produced since, and otherwise a worker names N once the partition has regrown")
    behind = [s for s in partition.spans if s.stored.next < has.start]
    if foreign:
        cause, offset, text = "recreated", max(partition.offsets()), "the topic was recreated"
    elif behind:
        cause, offset = "removed", min(partition.offsets())
        text = "retention has removed records that the job has not read"
    else:
        return
    remedy = "let on_problem accept this"
    if foreign or max(partition.offsets()) <= has.start:  # or a reset would take some key groups back
        remedy += ", or " + holding.reset_remedy(partition, has.start)
    holding.report(Problem(
        cause, f"{text}; the partition now has the offsets [{has.start}, {has.stop}); to apply all of them "
        f"to the state as it is, {remedy}", holding.options.topic, partition.number, offset))
    holding.write({s: s.sent._replace(next=has.start, epoch=0, source=source) for s in foreign + behind})
