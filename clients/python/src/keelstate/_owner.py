"""Jobs, and a worker's hold on key groups of one. See docs/ownership.md."""

import itertools
import os
import reprlib
import socket
import threading
import time
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from ._api import Api
from ._batch import BatchCore
from ._codecs import Codec
from ._errors import Error, Fenced, PositionMismatch, PreconditionFailed, invalid, with_reason
from ._groups import ask_each, checked_groups, share
from ._keygroups import key_hashes
from ._keyspace import KeyspaceCore
from ._positions import Position, parse_entries
from ._progress import Move, Place, Progress, Source, advance, not_owned
from ._router import Pace
from ._steps import one_timeout
from ._survey import Partition, watermark_time
from ._times import time_of
from ._waiting import Signal, Turns
from ._watermarks import stored_partitions, stored_watermark
from .v1 import cluster_pb2, jobs_pb2
from .v1 import state_pb2 as pb


_GROUPS_PER_REQUEST = 4096
_MAX_LABEL_BYTES = 256
MAX_OFFSET = (1 << 64) - 2


@dataclass(frozen=True)
class GroupOwner:
    """What a job has stored for a key group. `fenced` says that a rollback has come since `acquired`."""

    key_group: int
    token: int
    label: str
    fenced: bool
    position: bytes
    acquired: datetime
    committed: datetime | None

    def offsets(self) -> dict[str, int]:
        """Read the position as `record` keeps it: the first offset of each partition that is missing."""
        return {name: entry.next for name, entry in parse_entries(self.position).items() if entry.next}


def _is_label(label: object) -> bool:
    return isinstance(label, str) and label.isprintable() and len(label.encode()) <= _MAX_LABEL_BYTES


def process_label(prefix: str = "") -> str:
    label = f"{prefix}pid {os.getpid()}"
    with_host = f"{label} on {socket.gethostname()}"
    return with_host if _is_label(with_host) else label


class JobCore[K]:
    def __init__(self, api: Api, state: int, keys: Codec[K]) -> None:
        self._api, self._id, self._keys = api, state, keys

    async def _stored(self, groups: range | None) -> list[jobs_pb2.GroupOwner]:
        replies = await ask_each(self._api, pb.Query(state=self._id, kind=pb.QUERY_KIND_OWNERS), groups)
        return [owner for reply in replies for owner in reply.answer.owners]

    async def _owners(self, groups: range | None) -> list[GroupOwner]:
        return [GroupOwner(o.key_group, o.token, o.label, not o.worker, o.position, time_of(o.acquired_ms),
                           time_of(o.committed_ms) if o.committed_ms else None)
                for o in await self._stored(groups)]

    async def _partitions(self, groups: range | None) -> list[Partition]:
        return await stored_partitions(self._api, self._id, groups)

    async def _watermark(self) -> datetime | None:
        return watermark_time(await stored_watermark(self._api, self._id) or 0)

    async def _advance_watermark(self) -> datetime | None:
        keyspace = KeyspaceCore(self._api, self._api.declarations[self._id].keyspace, self._keys)
        return watermark_time(await keyspace._follow_job(self._id))

    async def _acquire_share[W: OwnerCore[Any]](self, kind: type[W], worker: int, workers: int) -> W:
        groups = await share(self._api, worker, workers)
        return await self._acquire(kind, groups, process_label(f"{worker} of {workers}, "))

    @one_timeout
    async def _acquire[W: OwnerCore[Any]](self, kind: type[W], key_groups: range | None, label: str) -> W:
        """Of workers that start at the same time, the one that finishes last has all that it asked for."""
        if not _is_label(label):
            raise invalid(f"use a printable str of up to {_MAX_LABEL_BYTES} bytes", "label")
        api, pace, deadline = self._api, Pace(), self._api.connection.deadline()
        groups = await checked_groups(api, key_groups)
        while True:
            token = 1 + max((stored.token for stored in await self._stored(groups)), default=0)
            owner = kind(self, groups, token, label)
            try:
                await owner._load(0)
                return owner
            except Error as e:
                # A new owner reads everything again, so the report of a rollback is of no concern to it.
                resume = time.monotonic() + pace.next()
                if e.reason not in ("fenced", "rolled_back") or resume >= deadline:
                    raise
            await api.waiter.wait(Signal(), resume)


class OwnerCore[K]:
    """`key_groups` were acquired under the fencing `token`. It never acquires them again by itself.

    Threads or tasks may share it, but one of them should make all batches that have a position.
    """

    def __init__(self, job: JobCore[K], key_groups: range, token: int, label: str) -> None:
        self.key_groups, self.token = key_groups, token
        self._job, self._api, self._label = job, job._api, label
        self._worker = int.from_bytes(os.urandom(8), "big") | 1
        self._hashes = key_hashes(job._keys.type_name)
        self._count = self._api.router.topology.layout.key_groups
        # Batches leave in the order of their steps.
        self._turns = Turns(self._api.waiter, self._api.writer.renewed)
        self._upgraded = False  # the cluster was seen at version 5
        self._lock = threading.Lock()  # guards the rest
        self._progress = Progress(key_groups, {})
        self._loaded = Progress(key_groups, {})  # as the last reload has read it
        self._step = self._loaded_at = 0  # the newest step, and that of the last reload
        self._latest: Move | None = None  # of the newest batch with a position
        self._announced: dict[int, Source] = {}  # by id, in order: of calls whose coroutines have not run
        self._failed: Error | None = None  # ends every batch: for ever if it is Fenced, else until a reload

    def owns(self, key: K) -> bool:
        """Say whether a key of the job's keyspace is in the owner's key groups."""
        return self._group(key) in self.key_groups

    def has(self, key: K, partition: str, offset: int) -> bool:
        """Say whether the state of an owned key includes a record, after the batches that were started.

        After a restart that can be so for offsets from `offset` on. A job that computes its mutations from
        what it reads must pass over such a record, or it counts it twice. This uses no network. After a
        failed batch it raises what the next batch would.
        """
        check_partition(partition)
        check_offset(offset)
        if (group := self._group(key)) not in self.key_groups:
            raise not_owned(group, self.key_groups)
        with self._lock:
            self._check_usable()
            return self._progress.has(group, partition, offset)

    def offset(self, partition: str) -> int:
        """Return where to read a partition next: the lowest offset that an owned key group lacks, or 0.

        If the source is divided by key group, say so with declare_partitions; then only those count.
        From a failed batch until a reload, it goes back to what was last read from the cluster, so that it
        never passes a record that is not stored.
        """
        check_partition(partition)
        with self._lock:
            return self._known().offset(partition)

    def partitions(self) -> list[Partition]:
        """List the partitions of the owner's key groups, by name, as `offset` sees them."""
        with self._lock:
            return self._known().survey().partitions(self._count)

    def watermark(self) -> datetime | None:
        """Return the lowest watermark of the partitions that are not idle, after the started batches.

        It is None until each has one. Pass it to EventTimers.due. This uses no network. After a failed
        batch it raises what the next batch would.
        """
        with self._lock:
            self._check_usable()
            return watermark_time(self._progress.survey().watermark())

    def position(self, key_group: int) -> bytes:
        """Return that of a key group after the batches that were started. It is empty if there is none."""
        self._check_owned(key_group)
        with self._lock:
            return self._progress.places[key_group].position.data

    def advance_op(self, key_group: int) -> pb.Mutation:
        """Write nothing. In a batch with set_position, give that to a key group without other mutations."""
        self._check_owned(key_group)
        return advance(self._job._id, key_group)

    def _group(self, key: K) -> int:
        return self._hashes[self._job._keys.encode(key)] % self._count

    def _check_owned(self, key_group: int) -> None:
        if type(key_group) is not int or key_group not in self.key_groups:
            raise invalid(f"it is {key_group!r}; use one of the owner's, {self.key_groups}", "key_group")

    def _claim(self, step: int) -> jobs_pb2.Ownership:
        return jobs_pb2.Ownership(job=self._job._id, worker=self._worker, token=self.token, step=step)

    def _slices(self) -> list[range]:
        """Divide the key groups so that an operation for each fits in a request."""
        groups = self.key_groups
        return [groups[at:at + _GROUPS_PER_REQUEST] for at in range(0, len(groups), _GROUPS_PER_REQUEST)]

    async def _load(self, step: int) -> None:
        """Acquire the key groups, or with a step move them to it, and read their positions."""
        for groups in self._slices():
            batch = BatchCore(self._api).add(*(pb.Mutation(
                op=pb.MUTATION_OP_ACQUIRE, state=self._job._id, key_group=group, value=self._label.encode())
                for group in groups))
            batch._common.ownership.CopyFrom(self._claim(step))
            await batch._commit()
        stored = [o for o in await self._job._stored(self.key_groups) if o.worker == self._worker]
        if len(stored) != len(self.key_groups):
            raise Fenced("fenced", "another worker has just acquired one of the key groups, or the cluster "
                         "was rolled back; stop this worker")
        shared = {o.position: Position(o.position) for o in stored}
        places = {o.key_group: Place(o.step, shared[o.position]) for o in stored}
        with self._lock:
            loaded = Progress(self.key_groups, places)
            loaded.scopes.keep(self._progress.scopes.by_name)
            self._stored(loaded, step)
            self._announced.clear()

    @one_timeout
    async def _reload(self) -> None:
        async with self._turns.take(self._api.connection.deadline(), "an earlier batch of the owner"):
            with self._lock:
                if isinstance(self._failed, Fenced):
                    self._check_usable()
                step = self._step = self._step + 1
            try:
                await self._load(step)
            except BaseException as e:
                with self._lock:
                    raise self._fail(e, lost=True)

    async def _require_version_5(self, what: str) -> None:
        """Keep positions readable for the previous release until its cluster version is left."""
        if not self._upgraded:
            request = cluster_pb2.GetTopologyRequest(min_revision=self._api.connection.revision)
            topology = await self._api.call("Cluster/GetTopology", request, cluster_pb2.Topology)
            self._upgraded = topology.cluster_version >= 5
        if not self._upgraded:
            raise PreconditionFailed("precondition_failed", f"{what} needs cluster version 5; upgrade every "
                                     "node, then run: keelctl cluster upgrade finalize", "cluster_version")

    # The caller of the remaining methods holds the lock.

    def _stored(self, progress: Progress, step: int) -> None:
        """Take in the places that the cluster has at a step."""
        self._progress, self._loaded = progress, Progress(self.key_groups, dict(progress.places))
        self._failed, self._latest, self._loaded_at = None, None, step

    def _known(self) -> Progress:
        return self._loaded if isinstance(self._failed, PositionMismatch) else self._progress

    def _check_usable(self) -> None:
        if self._failed:
            raise type(self._failed)(*self._failed.args)

    def _check_order(self, source: Source) -> None:
        """Refuse a batch that would pass the records of an earlier call whose coroutine has not run."""
        if id(source) not in self._announced:
            return
        earlier = list(itertools.takewhile(lambda other: other is not source, self._announced.values()))
        del self._announced[id(source)]
        for other in earlier:
            if shared := other.first.keys() & (source.first.keys() | source.marks.keys()):
                del self._announced[id(other)]
            if any(other.first[name] < source.first.get(name, MAX_OFFSET + 1) for name in shared):
                raise PositionMismatch("position_mismatch", "an earlier commit was cancelled before it "
                                       "began, or has not been awaited; call reload, and read the source "
                                       "again from the stored position")

    def _fail(self, error: BaseException, lost: bool) -> BaseException:
        """Return the error as the caller should see it. `lost` says that the positions are now unknown."""
        if isinstance(error, Error) and error.reason == "rolled_back":
            error = with_reason(error, "fenced", "the cluster was rolled back or recovered, and positions "
                                "went back with the state; acquire the key groups again")
        if isinstance(error, Fenced):
            self._failed = Fenced(error.reason, _cause(error).message)
        elif lost and not self._failed:
            cause = error.reason if isinstance(error, Error) else type(error).__name__
            self._failed = PositionMismatch("position_mismatch", f"an earlier batch has failed with {cause}; "
                                            "call reload, and read the source again from the stored position")
        return error


def check_partition(partition: str) -> None:
    try:
        partition.encode()
    except (AttributeError, UnicodeError):
        raise invalid(f"use a str that is valid UTF-8, not {partition!r:.100}", "partition") from None


def check_offset(offset: int) -> None:
    if type(offset) is not int or not 0 <= offset <= MAX_OFFSET:
        raise invalid(f"use an int from 0 to {MAX_OFFSET}, not {reprlib.repr(offset)}", "offset")


def _cause(error: Error) -> Error:
    """Return the error of the fenced part, whose message says nothing about the batch's other parts."""
    parts = error.result.parts if error.result else []
    return next((part.error for part in parts if isinstance(part.error, Fenced)), error)
