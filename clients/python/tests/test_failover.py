"""The Go test splits and merges shards and kills a leader. Then it adds to the key "stop"."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from keelstate import INT64, STRING
from support import ENDPOINTS, ClusterTest

KEYS = 4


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

    def test_every_write_is_applied_once(self):
        # Two threads share each client, and one client loses its only endpoint.
        clients = [self.connect(endpoint) for endpoint in ENDPOINTS] * 2
        with ThreadPoolExecutor(len(clients)) as pool:
            list(pool.map(self.work, range(len(clients)), clients))
