"""Usage: worker.py ENDPOINT BROKER TOPIC NAME RECORDS. Does and prints what worker.go's consumer does."""

import json
import logging
import sys
import time
from pathlib import Path

from keelstate import BYTES, STRING, Client
from keelstate.kafka import Consumer


class Assignment(logging.Filter):
    """Notes when the broker has told the worker its partitions, and lets only warnings pass."""

    at = None

    def filter(self, record):
        if "is assigned" in record.msg:
            self.at = time.monotonic()
        return record.levelno >= logging.WARNING


def work(endpoint, broker, topic, name, records):
    assigned, log = Assignment(), logging.getLogger("keelstate")
    log.setLevel(logging.INFO)
    log.addFilter(assigned)
    left, first, after = int(records), None, None

    def on_record(record):
        nonlocal left, first, after
        if first is None:
            first = time.monotonic()
            after = first - assigned.at
        old = state.get(record.key)
        state.set(record.key, record.value if old is None else bytes([old[0] + 1 & 0xFF]) + record.value[1:])
        left -= 1
        if not left:
            consumer.stop()

    with Client(endpoint) as client:
        space = client.keyspace(name, STRING)
        state = space.value("value", BYTES)
        consumer = Consumer(space, brokers=broker, topic=topic, group=name, on_record=on_record)
        consumer.run()
        rate = int(records) / (time.monotonic() - first)
    peak_kib = int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0])
    print(json.dumps({"Rate": rate, "FirstRecordMs": after * 1000, "MiB": peak_kib / 1024}))


if __name__ == "__main__":
    work(*sys.argv[1:])
