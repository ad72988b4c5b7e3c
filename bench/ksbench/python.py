"""The Python side of `ksbench python`. It prints the keys per second and the CPU time per key, as JSON."""

import asyncio
import json
import os
import random
import sys
import time
from collections import deque

from keelstate import BYTES, STRING, Client, aio

SPEC = json.loads(sys.argv[1])
KEYS = [f"key-{n}" for n in range(SPEC["keys"])]
VALUE = bytes(SPEC["value_bytes"])
CERTS_DIR = os.environ.get("KEELSTATE_CERTS_DIR") or None


class Meter:
    """Counts the keys of the calls that end between the warm-up and the end."""

    def __init__(self):
        self.begin = time.monotonic() + SPEC["warmup"]
        self.end = self.begin + SPEC["seconds"]
        self.keys, self.first_cpu, self.last_cpu = 0, None, 0.0

    def running(self):
        return time.monotonic() < self.end

    def count(self, keys):
        if self.begin <= time.monotonic() < self.end:
            self.keys, self.last_cpu = self.keys + keys, time.process_time()
            self.first_cpu = self.first_cpu or self.last_cpu


def some_keys():
    return random.choices(KEYS, k=SPEC["per"])


def pipelined_batches():
    with Client(SPEC["endpoints"], certs_dir=CERTS_DIR) as client:
        state = client.keyspace("bench", STRING).value("value", BYTES)
        meter, pending = Meter(), deque()
        while meter.running():
            pairs = [(key, VALUE) for key in some_keys()]
            pending.append(client.batch().add(state.set_many_op(pairs)).start())
            if len(pending) == SPEC["in_flight"]:
                pending.popleft().wait()
                meter.count(SPEC["per"])
        for batch in pending:
            batch.wait()
    return meter


async def tasks(work):
    async with aio.Client(SPEC["endpoints"], certs_dir=CERTS_DIR) as client:
        state = await client.keyspace("bench", STRING).value("value", BYTES)
        meter = Meter()

        async def write():
            await state.set(random.choice(KEYS), VALUE)
            return 1

        async def batch():
            await client.batch().add(state.set_many_op([(key, VALUE) for key in some_keys()])).commit()
            return SPEC["per"]

        async def multiget():
            if None in await state.get_many(some_keys()):
                raise LookupError("a key that was written is missing")
            return SPEC["per"]

        async def repeat(call):
            while meter.running():
                meter.count(await call())

        call = {"write": write, "batch": batch, "multiget": multiget}[work]
        await asyncio.gather(*(repeat(call) for _ in range(SPEC["in_flight"])))
    return meter


if __name__ == "__main__":
    result = asyncio.run(tasks(SPEC["work"])) if SPEC["asyncio"] else pipelined_batches()
    if not result.keys:
        sys.exit("no call ended in time; use a longer --time")
    print(json.dumps({"keys_per_s": result.keys / SPEC["seconds"],
                      "cpu_us_per_key": 1e6 * (result.last_cpu - result.first_cpu) / result.keys}))
