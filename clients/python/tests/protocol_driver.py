"""Runs the client for the protocol suite (docs/protocol-suite.md). The argument aio chooses asyncio."""

import asyncio
import inspect
import sys
from collections import deque
from datetime import datetime, timedelta, UTC

from keelstate import INT32, INT64, STRING, TTL, Client, Error, OutcomeUnknown, aio

try:
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader
except ImportError:
    MeterProvider = None

KEYS = {"string": (STRING, str), "int32": (INT32, int), "int64": (INT64, int)}


async def call(function, *args, **options):
    """Call a method of either facade."""
    if inspect.iscoroutinefunction(function):
        return await function(*args, **options)
    return await asyncio.to_thread(function, *args, **options)


class Driver:
    async def features(self):
        return ["batches broadcast concurrent detours logs watermarks", "metrics" if MeterProvider else ""]

    async def open(self, endpoints, timeout_ms):
        self.reader, self.started = MeterProvider and InMemoryMetricReader(), deque()
        self.client = (aio.Client if "aio" in sys.argv else Client)(
            endpoints, timeout=int(timeout_ms) / 1000,
            meter_provider=MeterProvider and MeterProvider([self.reader]))

    async def declare(self, key_type):
        codec, self.key = KEYS[key_type]
        self.list = await call(self.client.keyspace(key_type, codec).list, "list", STRING)

    async def add(self, key, value):
        await call(self.list.add, self.key(key), value)

    async def add_concurrently(self, key, *values):
        await asyncio.gather(*(self.add(key, value) for value in values))

    async def get(self, key):
        return await call(self.list.get, self.key(key))

    def batch(self, pairs):
        return self.client.batch().add(*map(self.list.add_op, map(self.key, pairs[::2]), pairs[1::2]))

    async def start(self, *pairs):
        self.started.append(await call(self.batch(pairs).start))

    async def start_atomic(self, *pairs):
        self.started.append(await call(self.batch(pairs).atomic().start))

    async def wait(self):
        await call(self.started.popleft().wait)

    async def put(self, key, value):
        await call(self.client.broadcast("rules", STRING, STRING).put, key, value)

    async def lookup(self, key):
        await call(self.client.broadcast("rules", STRING, STRING).get, key)

    async def watermark(self, ms):
        events = self.client.keyspace("events", STRING)
        await call(events.list, "list", STRING, ttl=TTL(timedelta(hours=1), event_time=True))
        await call(events.advance_watermark, datetime.fromtimestamp(int(ms) / 1000, UTC))

    async def metrics(self):
        (scope,) = self.reader.get_metrics_data().resource_metrics[0].scope_metrics
        return [",".join([metric.name, *map("=".join, sorted(point.attributes.items()))])
                + f":{point.value if hasattr(point, 'value') else point.count}"
                for metric in scope.metrics for point in metric.data.data_points]

    async def close(self):
        await call(self.client.close)


async def main():
    driver = Driver()
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        command, *args = line.decode().split()
        try:
            print("ok", *await getattr(driver, command.replace("-", "_"))(*args) or (), flush=True)
        except Error as e:
            outcome = "unknown" if isinstance(e, OutcomeUnknown) else "not_applied"
            print("error", e.reason, outcome, *str(e).split(), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
