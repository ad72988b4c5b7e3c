"""The client of a job, below the handles that a function uses."""

import time

from .._batch import wait
from .._blocking import Job
from .._errors import Error, PreconditionFailed
from .._keygroups import key_hashes
from .._parts import Content
from .._reader import Read
from .._spans import Spans, knows_spans, stored_spans
from .._waiting import Exact, run
from .._wire import fields
from .._writer import Flight
from ..v1 import cluster_pb2
from ..v1 import state_pb2 as pb
from ..v1.common_pb2 import Declaration
from .stopping import Stop

_ATOMIC = pb.WriteRequest(atomic=True).SerializeToString()

Started = Flight | Error


class Store:
    def __init__[K](self, job: Job[K], stop: Stop) -> None:
        self.api, self._stop, self._advance_watermark = job._api, stop, job.advance_watermark
        self.job = self.api.declarations[job._id]
        self.key_groups, self.hashes = run(self.api.key_groups()), key_hashes(self.job.key_type)
        if not run(knows_spans(self.api, self._deadline())):
            raise PreconditionFailed(
                "precondition_failed", "a consumer needs cluster version 5; upgrade every node, then run: "
                "keelctl cluster upgrade finalize", "cluster_version")
        if any(owner.position for owner in job.owners()):
            raise Error("conflict", "the job has positions of workers that own key groups; use another "
                        "group, and give it their offsets in start", self.job.name)

    def shards(self) -> list[range]:
        return [range(shard.lo, shard.hi) for shard in self.api.router.topology.layout.spans]

    def spans(self, other_job: int = 0) -> Spans:
        return run(stored_spans(self.api, other_job or self.job.id, self._deadline()))

    def declarations(self) -> list[Declaration]:
        request = cluster_pb2.ListStatesRequest(branched=True, jobs_and_timers=True)
        connection, deadline = self.api.connection, self._deadline()
        reply = connection.call("Cluster/ListStates", request, cluster_pb2.ListStatesResponse, deadline)
        connection.saw(revision=reply.revision)
        return list(reply.declarations)

    def read(self, queries: list[bytes], groups: list[int]) -> list[pb.Answer]:
        read = Read(self.api.router, self.api.waiter, queries, groups)
        run(read.run(self._deadline()))
        return read.checked()

    def start(self, shard: range, mutations: list[bytes], conditions: list[bytes]) -> Started:
        """Send a request that applies as a whole, and only while the key groups share a shard."""
        common = _ATOMIC + b"".join(fields(pb.WriteRequest.PRECONDITIONS_FIELD_NUMBER, conditions))
        content = Content(mutations, [shard[0]] * len(mutations), common, True, [shard[-1]])
        try:
            with self.api.connection.eras.writing() as era:
                return run(self.api.writer.start(content, era, self._deadline()))
        except Error as e:
            return e

    def failure(self, started: Started) -> Error | None:
        """Wait for the outcome of a request."""
        if isinstance(started, Error):
            return started
        try:
            run(wait(self.api, started, self._deadline()))
        except Error as e:
            return e
        return None

    def expire(self) -> None:
        """Move the watermark of the states with a TTL in event time, if there are any."""
        try:
            self._advance_watermark()
        except Error as e:
            if e.reason != "undeclared_state":
                raise

    def _deadline(self) -> float:
        usual = self.api.connection.deadline()
        return Exact(max(self._stop.deadline, time.monotonic())) if self._stop.deadline < usual else usual
