"""Large reads, long-lived readers and forks."""

import subprocess
import sys
from contextlib import closing
from datetime import datetime, timedelta, UTC
from typing import Any
from unittest import mock

from keelstate import BYTES, INT64, JSON, STRING, TTL, Codec, Error, InvalidArgument
from support import ENDPOINTS, ClusterTest

FORK = """
import os, signal, sys, threading
from keelstate import INT64, STRING, Client, Error

def fork_and_read():
    if (child := os.fork()) == 0:
        signal.alarm(60)
        try:
            print(Client(sys.argv[1]).broadcast("fork", STRING, INT64).get("k", linearizable=True))
        except Error as e:
            print(e.reason, "forked" in e.message)
        os._exit(0)
    os.waitpid(child, 0)

rules = Client(sys.argv[1]).broadcast("fork", STRING, INT64)
rules.put("k", 1)
updates = rules.watch()
next(updates)
fork_and_read()
threading.Thread(target=lambda: list(updates), daemon=True).start()
fork_and_read()
print(rules.get("k"))
os._exit(0)
"""


def second(n: int) -> datetime:
    return datetime.fromtimestamp(n, UTC)


class Long(ClusterTest):
    def test_list_that_expires_while_it_is_read(self) -> None:
        log = self.space.list("l", INT64, ttl=TTL(timedelta(seconds=100), event_time=True))
        self.client.commit(*(log.at(second(n)).add_op("k", n) for n in range(20)))
        for _ in range(2):
            log.at(second(1000)).add("k", *[-1] * 9000)
        read, calls = log._api.routed.read, []

        def read_then_expire(*queries: Any, **options: Any) -> Any:
            result = read(*queries, **options)
            self.space.advance_watermark(second(100 + len(calls)))
            calls.append(queries)
            return result

        with mock.patch.object(log._api.routed, "read", read_then_expire):
            self.assertEqual(log.get("k"), [*range(20), *[-1] * 18_000])
        self.assertEqual(len(calls), 2)

    def test_get_many_beyond_one_message(self) -> None:
        value = self.space.value("v", BYTES)
        value.set("large", bytes(3 << 20))
        found = value.get_many(["large"] * 7 + ["absent"])
        self.assertEqual([v and len(v) for v in found], [3 << 20] * 7 + [None])

    def test_watch_continues_after_a_mistyped_value(self) -> None:
        limits: Codec[int] = Codec("json", JSON.encode, lambda data: int(JSON.decode(data)["limit"]))
        loose = self.client.broadcast(self.name, STRING, JSON)
        typed = self.client.broadcast(self.name, STRING, limits)
        loose.put_all({"good": {"limit": 1}, "bad": {"limt": 2}})
        with self.fails("invalid_argument", "entry 'bad' of broadcast state", InvalidArgument):
            next(typed.watch())
        errors: list[Error] = []
        with closing(typed.watch(on_error=errors.append)) as updates:
            first = next(updates)
            loose.put("bad", {"limit": 2})
            self.assertEqual((first.entries, first.removed, len(errors)), ({"good": 1}, ["bad"], 1))
            self.assertEqual(next(updates).entries, {"bad": 2})

    def test_fork_during_a_watch(self) -> None:
        done = subprocess.run([sys.executable, "-u", "-c", FORK, ENDPOINTS[0]],
                              stdout=subprocess.PIPE, encoding="utf-8", timeout=120, check=True)
        self.assertEqual(done.stdout, "closed True\nclosed True\n1\n")
