"""What a worker knows of its partitions, and the writing of their spans."""

import math
import os
import shlex
import time
from bisect import bisect_right
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from .._errors import Error
from .._spans import Span, Spans, job_watermark, lowest
from ..v1 import state_pb2 as pb
from .options import Options
from .problems import Fatal, Interrupted, Problem, Resharded
from .runner import Runner
from .store import Started, Store
from .topic import Extent, Topic
from .warner import Warner

if TYPE_CHECKING:
    from .records import Entry

FIRST_BATCH, MAX_BATCH = 64, 2000
STARVING = 4  # the number of conflicts in a row at which a worker asks the others to pause


@dataclass
class Lasting:
    """What a worker keeps when it starts over."""

    options: Options
    store: Store
    topic: Topic
    runner: Runner
    warn: Warner
    assigned: list[int] = field(default_factory=list)
    stamp: int = field(default_factory=lambda: int.from_bytes(os.urandom(8), "big") >> 1)  # the newest
    limit: int = FIRST_BATCH  # of records or timers in the next batch
    backoff: float = 0.0
    further: int = 0  # what the search for a truncation has added to the overlap


@dataclass(eq=False, slots=True)
class Held:
    """A span as the cluster has confirmed it, and as it will be if all flights succeed."""

    of: Partition
    stored: Span
    sent: Span


class Partition:
    def __init__(self, number: int, name: str, tiles: list[Span]) -> None:
        self.number, self.name = number, name
        self.spans, self._ends = [Held(self, tile, tile) for tile in tiles], [tile.hi for tile in tiles]
        self.next = self.epoch = self.watermark = 0  # after the batches that were sent
        self.checked = 0  # the newest epoch that is known to begin after what the job has read
        self.polled = 0  # the offset after the records that were queued
        self.last_record, self.idle = time.monotonic(), False

    def span_of(self, group: int) -> Held:
        return self.spans[bisect_right(self._ends, group)]

    def offsets(self) -> list[int]:
        return [span.stored.next for span in self.spans]


class Request:
    """An atomic write to one shard."""

    started: Started

    def __init__(self, shard: range) -> None:
        self.shard = shard
        self.spans: dict[Held, Span] = {}
        self.mutations: list[bytes] = []
        self.conditions: list[bytes] = []


class Holding:
    """What a worker forgets when it can no longer tell where its partitions are."""

    def __init__(self, worker: Lasting) -> None:
        self.worker, self.options, self.store = worker, worker.options, worker.store
        self.partitions: dict[int, Partition] = {}
        self.shards, self.extent = self.store.shards(), Extent("", [])
        self.shard_of = [shard for shard in self.shards for _ in shard]  # by key group
        self.queue: list[Entry] = []  # the records that are in no flight
        self.after_queue: Exception | None = None  # is raised once they are stored
        self.conflicts = 0  # the batches in a row that other writers have spoilt
        self.watermark = 0  # the job's
        self.verified = -math.inf

    def name_of(self, partition: int) -> str:
        return f"{self.options.topic}-{partition}"

    def reset_remedy(self, partition: Partition, offset: object) -> str:
        job = self.store.job
        return (f"stop the workers and run: keelctl job reset {shlex.join((job.keyspace, job.name))} "
                f"{partition.name} --offset {offset}")

    def report(self, problem: Problem) -> None:
        """Return if the user accepts the problem."""
        if self.options.on_problem is None:
            raise Fatal(problem)
        try:
            self.options.on_problem(problem)
        except Exception as e:
            raise Fatal(e) from None

    def verify(self) -> Spans:
        """Read the job's spans. Fail if one of the worker's has a stamp that the worker has not given it."""
        stored = self.store.spans()
        for partition in self.partitions.values():
            stamps = {span.lo: span.stamp for span in stored.get(partition.name, ())}
            if not all(s.stored.stamp <= stamps.get(s.sent.lo, 0) <= s.sent.stamp for s in partition.spans):
                raise Interrupted(f"another worker, a reset or a rollback has taken {partition.name}")
        self.verified = time.monotonic()
        self.check_shards()
        return stored

    def check_shards(self) -> None:
        if self.shards != self.store.shards():
            raise Resharded("the shards have changed")

    def measure(self) -> None:
        now = self.worker.topic.extent()
        if self.partitions and (now.id != self.extent.id or len(now.offsets) < len(self.extent.offsets)):
            raise Interrupted("the topic was recreated")  # the next acquisition reports it
        self.extent = now

    def progress(self, stored: Spans) -> list[Span]:
        """Return what all key groups have reached in each partition of the topic."""
        groups = range(self.store.key_groups)
        return [lowest(stored.get(self.name_of(n), ()), groups) for n in range(len(self.extent.offsets))]

    def lowest_watermark(self, stored: Spans) -> int:
        return min(span.watermark for span in self.progress(stored))

    def raise_watermark(self, stored: Spans) -> None:
        reached = job_watermark(stored, self.store.key_groups)
        self.watermark = max(self.watermark, self.lowest_watermark(stored), reached)

    def commit(self) -> None:
        self.worker.topic.member.commit({number: min(p.offsets()) for number, p in self.partitions.items()})

    def caught_up(self, span: Held) -> Span:
        """Return a span with all that the worker knows."""
        sent, partition = span.sent, span.of
        return sent._replace(
            next=max(sent.next, partition.next), watermark=max(sent.watermark, partition.watermark),
            epoch=max(sent.epoch, partition.epoch) if partition.next > sent.next else sent.epoch,
            reached=max(sent.reached, self.watermark), idle=partition.idle,
            starved=self.conflicts >= STARVING, source=sent.source or self.extent.id)

    def requests(self, changes: dict[Held, Span], most: int) -> list[Request]:
        """Stamp spans, and put them in requests of at most so many, from the last key group to the first."""
        requests: list[Request] = []
        for span in sorted(changes, key=lambda span: -span.sent.lo):
            shard = self.shard_of[span.sent.lo]
            if not requests or requests[-1].shard != shard or len(requests[-1].spans) == most:
                requests.append(Request(shard))
            self.worker.stamp += 1
            follows, span.sent = span.sent.stamp, changes[span]._replace(stamp=self.worker.stamp)
            requests[-1].spans[span] = span.sent
            requests[-1].mutations.append(pb.Mutation(
                state=self.store.job.id, op=pb.MUTATION_OP_SPAN, key_group=span.sent.lo, version=follows,
                value=span.sent.encode()).SerializeToString())
        return requests

    def start(self, requests: list[Request]) -> None:
        for request in requests:
            request.started = self.store.start(request.shard, request.mutations, request.conditions)

    def failures(self, requests: list[Request]) -> list[Error]:
        """Wait for requests that were started."""
        failures = []
        for request in requests:
            if failure := self.store.failure(request.started):
                failures.append(failure)
                continue
            for span, written in request.spans.items():
                span.stored = written
        return failures

    def write(self, changes: dict[Held, Span], in_order: bool = False) -> None:
        """Store spans alone, while there is no flight. An acquisition needs them in order (OW6)."""
        requests = self.requests(changes, MAX_BATCH)
        for together in [[request] for request in requests] if in_order else [requests]:
            self.start(together)
            if failures := self.failures(together):
                self.check_shards()
                raise failures[0]
