"""Why a worker stops, starts over or repeats a batch."""

from .._errors import Error

# The reasons that docs/errors.md lets a client retry, and those that starting from the stored spans removes.
_PASSING = frozenset("""
    not_leader no_such_shard stale_epoch wrong_range not_ready no_quorum damaged shutting_down overloaded
    disk_full unavailable session_order session_stale session_window not_founded reopen
    fenced rolled_back session_ended session_forgotten_number deadline outcome_unknown closed""".split())


class Problem(Exception):
    """A worker cannot go on in a partition. The `message` has a remedy.

    `cause` is "no_key", "decode" or "time" for a bad record, whose `key` and `value` are given as bytes. It
    is "removed", "recreated", "truncated" or "lost" if the job cannot continue at `offset`.
    See docs/kafka.md.
    """

    def __init__(self, cause: str, message: str, topic: str, partition: int, offset: int,
                 key: bytes | None = None, value: bytes | None = None) -> None:
        super().__init__(cause, message, topic, partition, offset)
        self.cause, self.message, self.key, self.value = cause, message, key, value
        self.topic, self.partition, self.offset = topic, partition, offset

    def __str__(self) -> str:
        return f"topic {self.topic}, partition {self.partition}, offset {self.offset}: {self.message}"


class FunctionFailed(Exception):
    """A function has raised, or the cluster refuses its writes. None of them is stored.

    The text names the record or timer, and `__cause__` is the exception.
    """


class Fatal(Exception):
    """The worker stores its positions and raises `error`."""

    def __init__(self, error: Exception, cause: BaseException | None = None) -> None:
        super().__init__(error)
        self.error = error
        if cause:
            error.__cause__ = cause


class Interrupted(Exception):
    """The worker waits, and continues from the stored positions."""


class Resharded(Interrupted):
    """The shards have changed, which needs no wait."""


class FurtherBack(Interrupted):
    """The search for a truncation has to read earlier records, which needs no wait."""


class KafkaAway(Interrupted):
    """A request to Kafka has failed, and may succeed later."""


class Again(Exception):
    """The flights were undone, and their records are in the queue again."""


def refused(error: Exception) -> bool:
    """Say whether the cluster would give the same answer again."""
    return isinstance(error, Error) and error.reason not in _PASSING
