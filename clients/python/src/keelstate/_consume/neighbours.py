"""Other jobs can spoil this one's results: by its timers, its state or its consumer group."""

import time
from itertools import chain

from .._errors import Error
from .._spans import Span, Spans
from ..v1.common_pb2 import STATE_KIND_JOB
from .holding import Holding
from .options import Options
from .store import Store

_DESERTED_SECONDS = 15.0


def check_neighbours(store: Store, options: Options, own: Spans) -> None:
    """Compare the job with the others of its keyspace. The older keeps timers that two have taken at once."""
    job = store.job
    for other in store.declarations():
        if other.kind != STATE_KIND_JOB or other.keyspace != job.keyspace or other.id == job.id:
            continue
        try:
            others = store.spans(other.id)
        except Error as e:
            if e.reason == "undeclared_state":
                continue
            raise
        read = any(span.next and options.is_of_topic(span.partition) for span in chain(*others.values()))
        if read and not own and other.name not in options.other_groups:
            raise Error("conflict", f"the job {other.name!r} has applied the topic {options.topic} to this "
                        "keyspace, and a new group would do that again; keep the group's name, or if this "
                        "job has states of its own, name that one in other_groups", job.name)
        for state in (timers.state for timers in options.timers):
            if _fires(others, state.id) and (not _fires(own, state.id) or other.id < job.id):
                raise Error("conflict", f"the job {other.name!r} fires the timers {state.name!r}; give this "
                            "job a set of its own, or if that one has ended for good, remove it with: "
                            "keelctl state drop", job.name)


def _fires(spans: Spans, timers: int) -> bool:
    return any(timers in span.timers for span in chain(*spans.values()))


class Sightings(dict[int, tuple[int, float]]):
    """The stamp of each partition's first span, and since when it has had that."""

    def report_deserted(self, holding: Holding, stored: Spans) -> None:
        """Warn of a partition that has no worker, or one that has long stored none of its records."""
        now = time.monotonic()
        for number, has in enumerate(holding.extent.offsets):
            first = stored.get(holding.name_of(number), [Span()])[0]
            stamp, since = self.get(number, (None, now))
            if number in holding.partitions or first.label and first.next >= has.stop or stamp != first.stamp:
                self[number] = first.stamp, now
            elif now - since > _DESERTED_SECONDS:
                holding.worker.warn(
                    "no worker of this job advances a partition, so its records and the event timers wait",
                    f"partition {number}; unless its worker is slow or a transaction is open, another "
                    "program or a copy of this job uses the same consumer group; give that one a group of "
                    "its own")
