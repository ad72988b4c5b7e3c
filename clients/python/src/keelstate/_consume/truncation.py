"""After an unclean election, records of a newer leader epoch take offsets that the job has passed."""

from .holding import Holding, Partition
from .problems import Fatal, FurtherBack, Problem

_OVERLAP = 16  # how many offsets before its position a worker looks at; the last may only end transactions


def first_read(holding: Holding, partition: Partition) -> int:
    """Return the offset at which the reader is to begin."""
    if not any(span.sent.epoch for span in partition.spans):
        return partition.polled
    oldest = holding.extent.offsets[partition.number].start
    return min(partition.polled, max(partition.polled - _OVERLAP - holding.worker.further, oldest))


def check_epoch(holding: Holding, partition: Partition, offset: int, epoch: int) -> None:
    """It needs only the first record of each epoch."""
    for span in partition.spans:
        if 0 < span.sent.epoch < epoch and offset < span.sent.next:
            oldest = holding.extent.offsets[partition.number].start
            if not partition.checked and first_read(holding, partition) > oldest:  # it may begin earlier
                holding.worker.further = 8 * (holding.worker.further + _OVERLAP)
                raise FurtherBack
            raise truncated(holding, partition, span.sent.next, offset,
                            f"others replace them from offset {offset} on")
    partition.checked = epoch


def truncated(holding: Holding, partition: Partition, offset: int, start: object, evidence: str) -> Fatal:
    """It is not for the user's handler, because going on at the oldest record would apply some twice."""
    return Fatal(Problem(
        "truncated", f"the partition has lost records that the job has passed; {evidence}; to go on with "
        f"the state as it is, {holding.reset_remedy(partition, start)}",
        holding.options.topic, partition.number, offset))
