"""Keeps keyed state for a Kafka consumer, exactly once. Running one needs the extra `kafka`.

A function uses the ordinary blocking handles. Its reads include its earlier writes, and its writes are stored
together with the record's offset. Anything else that it does happens at least once. See docs/kafka.md.
"""

import importlib.util
import inspect
import reprlib
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any

from ._blocking import EventTimers, Keyspace, ProcessingTimers
from ._consume.decode import Decoder, Record
from ._consume.options import Options, TimerSet
from ._consume.problems import FunctionFailed, Problem
from ._consume.settings import Settings
from ._consume.stopping import Stop
from ._errors import invalid
from ._timers import Timer
from ._times import MILLISECOND

__all__ = ["Consumer", "Record", "Problem", "FunctionFailed"]


class Consumer[K, V]:
    """One worker of a job. The keyspace stores the offsets, in a job that has the name of the group.

    `on_record` is called for the records of each key in order, and may write under that key only. While it
    waits for a read, the functions of other keys run, so it must hold no lock then.
    `on_timer` has such a function for each set of timers that the job uses.
    `on_problem` is called at least once for each problem with the input. If it returns, a bad record is
    skipped, and a partition that lacks the job's offset continues at its oldest. It raises to stop.
    `config` has librdkafka's settings, for example for SASL, TLS and the session timeout.
    `start` has the offsets for partitions that the job has never read. The default is the oldest.
    `other_groups` names the keyspace's jobs that read the same topic into other states. A new job refuses to
    begin beside any other such job, because after a change of `group` it would apply the records again.
    `decode_key` returns a key of the keyspace's type. By default strings, bytes and integers are read as
    Kafka's serializers write them.
    `decode` gets the bytes of a value, or None for a tombstone. By default those are the record's value.
    `time` returns a record's event time. The default is its Kafka timestamp.
    `lateness` is how far a partition's watermark stays behind its newest event time.
    `idle` is after how long a partition without records no longer holds timers back.
    `max_ahead` is how far an event time may be ahead of the worker's clock.
    """

    def __init__(self, keyspace: Keyspace[K], *, brokers: str | Iterable[str], topic: str, group: str,
                 on_record: Callable[[Record[K, V]], object],
                 on_timer: Mapping[Any, Callable[[Timer[K]], object]] | None = None,
                 on_problem: Callable[[Problem], object] | None = None,
                 config: Mapping[str, Any] | None = None, start: Mapping[int, int] | None = None,
                 other_groups: Collection[str] = (),
                 decode_key: Callable[[bytes], K] | None = None, decode: Callable[[Any], V] | None = None,
                 time: Callable[[Record[K, V]], datetime] | None = None, lateness: timedelta = timedelta(0),
                 idle: timedelta = timedelta(seconds=10), max_ahead: timedelta = timedelta(days=1)) -> None:
        if not isinstance(keyspace, Keyspace):
            raise invalid("use one of the blocking keelstate.Client", "keyspace")
        _check(lambda name: isinstance(name, str) and name, "a str that is not empty", topic=topic,
               group=group)
        _check(_is_plain, _PLAIN, on_record=on_record)
        _check(lambda function: function is None or _is_plain(function), _PLAIN, on_problem=on_problem,
               decode_key=decode_key, decode=decode, time=time)
        _check(lambda span: isinstance(span, timedelta) and span.days >= 0, "a timedelta from 0",
               lateness=lateness, idle=idle, max_ahead=max_ahead)
        _check(lambda given: given is None or isinstance(given, Mapping), "a dict", on_timer=on_timer,
               config=config, start=start)
        _check(lambda given: all(type(n) is int and 0 <= n < 1 << 63 for n in (*given, *given.values())),
               "partitions and offsets from 0", start=start or {})
        _check(lambda names: isinstance(names, Collection) and not isinstance(names, str)
               and all(isinstance(name, str) for name in names), "a list of names", other_groups=other_groups)
        timers = _timer_sets(keyspace, on_timer or {})
        decoder = Decoder(keyspace._keys, decode_key, decode, time, max_ahead // MILLISECOND,
                          needs_time=time is not None or any(s.in_event_time for s in timers))
        self._keyspace, self._stop = keyspace, Stop()
        self._settings = Settings(brokers, topic, group, config or {})
        self._options = Options(topic, group, decoder, on_record, timers, on_problem,
                                dict(start or {}), frozenset(other_groups), lateness // MILLISECOND,
                                idle.total_seconds())

    def run(self) -> None:
        """Call the functions in this thread until `stop`. Wait while Kafka or the cluster is away.

        Ctrl-C stops the worker in the same way, and then raises KeyboardInterrupt. Bad input raises a
        Problem, and the exception of a function a FunctionFailed.
        """
        if not all(map(importlib.util.find_spec, ("confluent_kafka", "greenlet"))):
            raise ImportError("a consumer needs confluent-kafka and greenlet; install keelstate[kafka]")
        from ._consume.worker import work
        work(self._keyspace, self._options, self._settings, self._stop)

    def stop(self) -> None:
        """Let `run` store what it has done, leave the group and return. The consumer stays stopped.

        This does not wait. Any thread, function or signal handler may call it.
        """
        self._stop.request()


_PLAIN = "a plain function, without async or yield"


def _is_plain(function: object) -> bool:
    lazy = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
    return callable(function) and not any(test(function) for test in lazy)


def _check(fits: Callable[[Any], object], wanted: str, **arguments: object) -> None:
    for field, value in arguments.items():
        if not fits(value):
            raise invalid(f"use {wanted}, not {reprlib.repr(value)}", field)


def _timer_sets[K](keyspace: Keyspace[K],
                   on_timer: Mapping[Any, Callable[[Timer[K]], object]]) -> list[TimerSet]:
    sets: dict[int, TimerSet] = {}
    for timers, fire in on_timer.items():
        if not isinstance(timers, (EventTimers, ProcessingTimers)):
            raise invalid("its keys are EventTimers or ProcessingTimers of the blocking client", "on_timer")
        _check(_is_plain, _PLAIN, on_timer=fire)
        state, keys = timers._api.declarations[timers._state._id], timers._state._keys
        if state.id in sets or keys.type_name != keyspace._keys.type_name:
            raise invalid(f"give the timers {state.name} one function for all namespaces, and the job's key "
                          "type", "on_timer")
        sets[state.id] = TimerSet(state, keys, isinstance(timers, EventTimers), fire)
    return list(sets.values())
