"""The Go test splits and merges shards and kills a leader. Then it adds to the key "stop"."""

import asyncio
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from keelstate import INT64, STRING, Feed, aio
from support import CERTS_DIR, ENDPOINTS, ClusterTest

KEYS = 4
ACCOUNTS = [f"account {n}" for n in range(24)]
IN_FLIGHT = 8
# The nodes of the cluster with TLS are hidden, so its clients need a second endpoint to outlive the first.
STARTS = [[first, ENDPOINTS[n - 1]] if CERTS_DIR else [first] for n, first in enumerate(ENDPOINTS)]


class Failover(ClusterTest):
    def work(self, worker, client):
        space = client.keyspace("failover", STRING)
        rounds, log = space.reducing("rounds", "sum", INT64), space.list("log", INT64)
        latest = client.broadcast(f"failover.{worker}", STRING, INT64)
        latest.clear()
        done = 0
        with closing(latest.watch()) as updates:
            self.assertTrue(next(updates).full)
            while not rounds.get("stop"):
                log.add(f"{worker}.{done % KEYS}", done)
                rounds.add(str(worker), 1)
                latest.put("round", done)
                self.assertEqual(next(updates).entries, {"round": done})
                done += 1
        self.assertEqual(rounds.get(str(worker)), done)
        for key in range(KEYS):
            self.assertEqual(log.get(f"{worker}.{key}"), list(range(key, done, KEYS)))

    def pipeline(self, client):
        """Each batch adds to every sum, and appends its number to lists in all shards."""
        space = client.keyspace("failover", STRING)
        rounds, sums = space.reducing("rounds", "sum", INT64), space.reducing("sums", "sum", INT64)
        order, pending, started = space.list("order", INT64), deque(), 0
        while not rounds.get("stop"):
            for _ in range(IN_FLIGHT):
                started += 1
                pending.append(client.batch().add(
                    sums.add_many_op((account, started) for account in ACCOUNTS),
                    order.add_many_op((account, started) for account in ACCOUNTS[:8])).start())
                if len(pending) > IN_FLIGHT:
                    pending.popleft().wait()
        for batch in pending:
            batch.wait()
        self.assertGreater(started, IN_FLIGHT)
        self.assertEqual(sums.get_many(ACCOUNTS), [started * (started + 1) // 2] * len(ACCOUNTS))
        for account in ACCOUNTS[:8]:
            self.assertEqual(order.get(account), list(range(1, started + 1)))

    def job(self, client):
        """Each round an owner appends a record to lists in all shards, and their feed brings it back."""
        space = client.keyspace("failover", STRING)
        rounds, log = space.reducing("rounds", "sum", INT64), space.list("fed", INT64, feed=Feed())
        owner, offset = space.job("job").acquire(), 0
        with closing(log.watch(start="content")) as pages:
            while not rounds.get("stop"):
                appends = log.add_many_op((account, offset) for account in ACCOUNTS)
                pending, seen = owner.batch().record("p", offset, appends).start(), []
                while len(seen) < len(ACCOUNTS):
                    seen += [(change.key, change.value) for change in next(pages).changes]
                self.assertCountEqual(seen, [(account, offset) for account in ACCOUNTS])
                pending.wait()
                offset += 1
        owner.flush()
        self.assertGreater(offset, 1)
        self.assertEqual(space.job("job").acquire().offset("p"), offset)

    async def tasks(self):
        """Each round is written by several tasks, and then read, scanned and mirrored."""
        async with aio.Client(STARTS[0], certs_dir=CERTS_DIR, timeout=90) as client:
            space, latest = client.keyspace("failover", STRING), client.broadcast("mirrored", STRING, INT64)
            rounds = await space.reducing("rounds", "sum", INT64)
            sums, done = await space.reducing("tasks", "sum", INT64), 0
            with await latest.mirror() as mirror:
                while not await rounds.get("stop"):
                    done += 1
                    await asyncio.gather(*(sums.add(account, 1) for account in ACCOUNTS))
                    self.assertEqual(await sums.get_many(ACCOUNTS), [done] * len(ACCOUNTS))
                    self.assertCountEqual([(item.key, item.value) async for item in sums.scan()],
                                          [(account, done) for account in ACCOUNTS])
                    await mirror.wait_for_revision(await latest.put("round", done))
                    self.assertEqual(mirror.get("round"), done)
            self.assertGreater(done, 1)

    def test_every_write_is_applied_once(self):
        # Two threads share each client, and one client loses the endpoint that it uses.
        clients = [self.connect(endpoints) for endpoints in STARTS] * 2
        with ThreadPoolExecutor(len(clients) + 3) as pool:
            others = [pool.submit(self.pipeline, self.connect()), pool.submit(asyncio.run, self.tasks()),
                      pool.submit(self.job, self.connect())]
            list(pool.map(self.work, range(len(clients)), clients))
            for other in others:
                other.result()
