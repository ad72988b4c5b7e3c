"""Queues the records of a poll, and makes batches of them."""

import time
from typing import Any

from .batch import Key, Task
from .decode import BadRecord, Record
from .flights import Flight, Flights, blame
from .holding import MAX_BATCH, Holding, Partition
from .problems import Fatal, FurtherBack, Problem
from .truncation import check_epoch


class Entry(Task):
    """A record from its poll until all shards have stored it. Without a key, it only moves the offset."""

    __slots__ = ("_holding", "of", "offset", "epoch", "message", "record", "key")

    def __init__(self, holding: Holding, of: Partition, offset: int, epoch: int, message: Any) -> None:
        self._holding, self.of, self.offset, self.message = holding, of, offset, message
        self.partition, self.epoch, self.time_ms = of.number, epoch, None
        self.record: Record[Any, Any] | None = None
        self.key: bytes | None = None

    def run(self, key: Key) -> object:
        options = self._holding.options
        # A second run decodes again, because the first may have changed the value.
        record, self.record = self.record or options.decoder.decode(self.message)[0], None
        record._watermark = self._holding.watermark
        return options.on_record(record)

    def blame(self, what: str) -> str:
        return (f"topic {self._holding.options.topic}, partition {self.partition}, offset {self.offset}: "
                f"{what}; nothing of the record is stored, so remove the cause and start the worker again")


def poll(holding: Holding, seconds: float) -> None:
    """Fill the queue, up to the first record that stops the worker."""
    polled, holding.after_queue = holding.worker.topic.poll(seconds, MAX_BATCH)
    now, decode = time.monotonic(), holding.options.decoder.decode
    try:
        for number, offset, epoch, message in polled:
            partition = holding.partitions.get(number)
            if partition and epoch > partition.checked:
                check_epoch(holding, partition, offset, epoch)
            if partition is None or offset < partition.polled:
                continue
            entry = Entry(holding, partition, offset, epoch, message)
            if message is not None:
                partition.last_record, partition.idle = now, False
                try:
                    entry.record, entry.key, entry.time_ms = decode(message)
                except BadRecord as bad:
                    _report(holding, entry, bad)
            partition.polled = offset + 1
            holding.queue.append(entry)
    except (Fatal, FurtherBack) as e:
        holding.after_queue = e


def _report(holding: Holding, entry: Entry, bad: BadRecord) -> None:
    passed = highest = max(entry.of.offsets())
    if bad.key is not None:
        passed = entry.of.span_of(holding.store.hashes[bad.key] % holding.store.key_groups).sent.next
    if entry.offset < passed:
        return
    text = f"{bad}; to skip the record, let on_problem accept it"
    if highest <= entry.offset:  # or a reset would take some key groups back
        text += ", or " + holding.reset_remedy(entry.of, entry.offset + 1)
    problem = Problem(bad.cause, text, holding.options.topic, entry.partition, entry.offset,
                      entry.message.key(), entry.message.value())
    problem.__cause__ = bad.__cause__
    holding.report(problem)


def apply(holding: Holding, flights: Flights) -> None:
    """Run the functions of the next records, and start their writes."""
    if not (entries := holding.queue[:holding.worker.limit]):
        return
    flight, store = Flight(entries), holding.store
    hashes = iter(store.hashes.of_all([entry.key for entry in entries if entry.key is not None]))
    for entry in entries:
        if entry.key is not None:
            span = entry.of.span_of(group := next(hashes) % store.key_groups)
            if entry.offset >= span.sent.next:  # CO2
                flight.touched.add(span)
                flight.add(entry.key, group, entry)
    if failed := flights.run(flight):  # the records before it run again, and are stored
        del holding.queue[[entry is failed.task for entry in entries].index(True):]
        holding.after_queue = blame(failed.task, failed.error)
        return
    flight.entries, lateness = entries, holding.options.lateness_ms
    del holding.queue[:len(entries)]
    for entry in entries:
        if (partition := entry.of) not in flight.before:
            flight.before[partition] = partition.next, partition.epoch, partition.watermark
        partition.next, partition.epoch = entry.offset + 1, entry.epoch or partition.epoch
        if entry.time_ms is not None:
            partition.watermark = max(partition.watermark, entry.time_ms - lateness + 1, 1)
    flights.send(flight)
