"""The Python load of `ksbench clients`; type clientLoad there describes its input and output."""

import random
import sys
import time
from collections import deque
from collections.abc import Callable

from keelstate import BYTES, STRING, Client, Pending

KEYS = [f"key-{n}" for n in range(10_000)]
IN_FLIGHT = 64
VALUE = bytes(100)


def record_metrics() -> None:
    from opentelemetry.metrics import set_meter_provider
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader
    set_meter_provider(MeterProvider([InMemoryMetricReader()]))


def rate(write: Callable[[], Pending], seconds: float) -> float:
    pending: deque[Pending] = deque()
    begun, batches = time.monotonic(), 0
    while time.monotonic() < begun + seconds:
        pending.append(write())
        batches += 1
        if len(pending) == IN_FLIGHT:
            pending.popleft().wait()
    for batch in pending:
        batch.wait()
    return batches / (time.monotonic() - begun)


def main(endpoint: str, size: str, metrics: str) -> None:
    if metrics == "true":
        record_metrics()
    begun = time.monotonic()
    with Client(endpoint) as client:
        state = client.keyspace("bench", STRING).value("value", BYTES)

        def write() -> Pending:
            pairs = [(key, VALUE) for key in random.choices(KEYS, k=int(size))]
            return client.batch().add(state.set_many_op(pairs)).start()

        write().wait()
        print(time.monotonic() - begun, flush=True)
        for seconds in sys.stdin:
            print(rate(write, float(seconds)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
