"""Between datetimes and the milliseconds since 1970 that the cluster counts."""

import reprlib
from datetime import datetime, timedelta, UTC

from ._errors import invalid

MILLISECOND = timedelta(milliseconds=1)
LAST_MS = 253_402_300_799_999  # the end of the year 9999
_EPOCH = datetime.fromtimestamp(0, UTC)


def since_1970(when: datetime, field: str) -> timedelta:
    if not isinstance(when, datetime) or when.utcoffset() is None:
        given = f"{when} without one" if isinstance(when, datetime) else reprlib.repr(when)
        raise invalid(f"use a datetime with a time zone, not {given}", field)
    return when - _EPOCH


def event_time_ms(when: datetime) -> int:
    if not isinstance(when, datetime) or when.utcoffset() is None or when < _EPOCH:
        raise invalid("use a datetime with a time zone, from 1970", "event_time")
    return (when - _EPOCH) // MILLISECOND


def timer_ms(when: datetime) -> int:
    """Round up, so that no timer is early."""
    elapsed = since_1970(when, "time")
    if elapsed.days < 0 or (ms := -(-elapsed // MILLISECOND)) > LAST_MS:
        raise invalid(f"it is {when.isoformat()}; use a time from 1970 to 9999 in UTC", "time")
    return ms


def time_of(ms: int) -> datetime:
    """An expiry may lie beyond what a datetime holds, and is then the last millisecond of 9999."""
    return _EPOCH + min(ms, LAST_MS) * MILLISECOND
