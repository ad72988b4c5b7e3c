"""Adds up each day's flight delays per airport, exactly once. See README.md."""

import argparse
import csv
import re
import sys
import time
from collections.abc import Iterator
from datetime import datetime, timedelta, UTC

import keelstate
from keelstate import INT64, STRING

DAY = timedelta(days=1)
DATE = re.compile(r"(\d{4})/(\d\d)/(\d\d) +(\d\d?):(\d\d)", re.ASCII)


def flights(by: str) -> Iterator[tuple[str, datetime, int]]:
    """Yield the airport, day and delay of each flight on standard input."""
    rows = csv.reader(open(0, encoding="utf-8-sig", errors="surrogateescape", newline=""), strict=True)
    header = [name.strip().lower() for name in next(filter(None, rows), [])]
    if not {by.lower(), "date", "delay"} <= set(header):
        sys.exit(f'the first line must name the columns date, delay and "{by}", '
                 "in UTF-8 and separated by commas")
    columns = [header.index(name) for name in (by.lower(), "date", "delay")]
    for row in filter(any, rows):
        if len(row) != len(header):
            sys.exit(f"line {rows.line_num} has {len(row)} fields, and the first line {len(header)}")
        airport, date, delay = (row[column].strip() for column in columns)
        try:
            if not (airport and (parts := DATE.fullmatch(date)) and re.fullmatch(r"[-+]?[0-9]+", delay)):
                raise ValueError
            airport.encode()  # fails if the input is not UTF-8
            year, month, day, hour, minute = map(int, parts.groups())
            at, minutes = datetime(year, month, day, hour, minute, tzinfo=UTC), int(delay)
        except ValueError:
            sys.exit(f"line {rows.line_num} needs an airport in UTF-8, a date like 2001/01/31 18:05 "
                     f"and a delay in whole minutes: {row!r:.200}")
        yield airport, at.replace(hour=0, minute=0), minutes


def run(client: keelstate.Client, args: argparse.Namespace) -> None:
    space = client.keyspace(args.keyspace, STRING)
    ttl = keelstate.TTL(2 * DAY, event_time=True)
    delay = space.reducing("delay", "sum", INT64, ttl=ttl)  # a namespace per open day
    ends = space.event_timers("ends")
    days = space.list("days", STRING, feed=keelstate.Feed())
    job = space.job("daily")
    owner = job.acquire_share(args.worker, args.workers)

    def close_days(after: timedelta = timedelta()) -> None:
        """Close the days that end by the watermark, or so long after it."""
        watermark = owner.watermark()
        while watermark and (due := ends.due(watermark + after, key_groups=owner.key_groups)):
            reads, batch = client.read_batch(), owner.batch()
            names = [str((timer.time - DAY).date()) for timer in due]
            sums = [reads.add(delay.namespace(name).get_op(timer.key)) for timer, name in zip(due, names)]
            reads.run()
            for timer, name, total in zip(due, names, sums):
                batch.add(ends.consume_op(timer), delay.namespace(name).clear_op(timer.key),
                          days.add_op(timer.key, f"{name},{total.get() or 0}"))
            batch.commit()

    batch, start, advanced = owner.batch(), owner.offset("flights"), time.monotonic()
    today, offset = datetime.min.replace(tzinfo=UTC), 0
    for airport, day, minutes in flights(args.by):
        if day < today:
            sys.exit(f"flight {offset + 1} is of an earlier day than the one before it; "
                     "sort the input by date")
        if offset >= start and (day > today or len(batch) >= 2000):
            batch.watermark("flights", day).commit()
            close_days()
            if time.monotonic() - advanced > 5:
                job.advance_watermark()  # only as far as the slowest worker
                advanced = time.monotonic()
            batch = owner.batch()
        if offset >= start and owner.owns(airport):
            add = delay.namespace(str(day.date())).at(day).add_op(airport, minutes)
            batch.record("flights", offset, add, ends.set_op(airport, day + DAY))
        elif offset >= start:
            batch.record("flights", offset)
        today, offset = day, offset + 1
    if offset < start:
        sys.exit(f"the job has read {start} flights and the input has {offset}; "
                 "for another input use another --keyspace")
    batch.watermark("flights", today).commit()
    close_days(DAY if args.final else timedelta())
    owner.flush()
    job.advance_watermark()


def main() -> None:
    flags = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    flags.add_argument("--endpoints", default="127.0.0.1:7401", help="nodes, separated by commas")
    flags.add_argument("--certs-dir", help="directory written by keelctl certs client; turns on TLS")
    flags.add_argument("--keyspace", default="windows", help="keyspace of the states")
    flags.add_argument("--by", default="origin", help="column of the airport")
    flags.add_argument("--worker", type=int, default=0, help="number of this worker, from 0")
    flags.add_argument("--workers", type=int, default=1, help="number of workers")
    flags.add_argument("--final", action="store_true", help="the input is complete; close its last day too")
    flags.add_argument("files", nargs="*", help=argparse.SUPPRESS)
    args = flags.parse_args()
    if args.files:
        sys.exit("give the flights on standard input: windows.py [flags] < flights.csv")
    try:
        with keelstate.Client(args.endpoints, certs_dir=args.certs_dir or None, timeout=60) as client:
            run(client, args)
    except keelstate.Error as error:
        sys.exit(str(error))  # the next run continues from the stored positions
    except (csv.Error, OSError) as error:
        sys.exit(f"standard input cannot be read as comma-separated values: {error}")
    except OverflowError:
        sys.exit("a flight's day ends after the year 9999; correct its date")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
