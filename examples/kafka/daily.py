"""Adds up each day's flight delays per airport from a Kafka topic, exactly once. See README.md."""

import argparse
import json
import signal
from datetime import UTC, datetime, time, timedelta
from typing import Any

from keelstate import INT64, STRING, Client, Feed, Timer
from keelstate.kafka import Consumer, Record

DAY = timedelta(days=1)

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--endpoints", default="127.0.0.1:7401", help="nodes, separated by commas")
parser.add_argument("--brokers", default="127.0.0.1:9092", help="Kafka brokers, separated by commas")
parser.add_argument("--topic", default="flights", help="topic whose keys are airports")
parser.add_argument("--name", default="daily", help="name of the keyspace and of the consumer group")
args = parser.parse_args()

with Client(args.endpoints) as client:
    space = client.keyspace(args.name, STRING)
    delay = space.reducing("delay", "sum", INT64)  # for each airport and open day
    ends = space.event_timers("ends")
    days = space.list("days", STRING, feed=Feed())

    def on_flight(flight: Record[str, Any]) -> None:
        day = flight.time.astimezone(UTC).date()
        delay.namespace(str(day)).add(flight.key, flight.value["delay"])
        ends.set(flight.key, datetime.combine(day + DAY, time(), UTC))

    def on_end(timer: Timer[str]) -> None:
        day = str(timer.time.date() - DAY)
        days.add(timer.key, f"{day},{delay.namespace(day).get(timer.key)}")
        delay.namespace(day).clear(timer.key)

    consumer: Consumer[str, Any] = Consumer(
        space, brokers=args.brokers, topic=args.topic, group=args.name,
        on_record=on_flight, on_timer={ends: on_end}, decode=json.loads,
        time=lambda flight: datetime.fromisoformat(flight.value["date"]), idle=timedelta(minutes=5),
        config={"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000})
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: consumer.stop())
    consumer.run()
