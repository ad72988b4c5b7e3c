import json
from collections.abc import Callable
from datetime import datetime, timedelta, UTC
from typing import Any
from unittest import mock

from keelstate import INT64, STRING, TTL, Client, Error, Fold
from support import ClusterTest, keelctl

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)


class Rollback(ClusterTest):
    def counter(self, client: Client) -> Fold[str, int, int]:
        ttl = TTL(timedelta(hours=1), event_time=True)
        return client.keyspace(self.name, STRING).reducing("n", "sum", INT64, ttl=ttl).at(NOON)

    def test_a_read_in_parts_is_of_one_incarnation(self) -> None:
        state = self.counter(self.client)
        number = json.loads(keelctl("checkpoint", "create", "-o", "json"))["number"]
        state.add("a", 1)
        state.add("b", 1)
        read, parts = state._api.routed.read, []

        def one_at_a_time(*queries: Any, **options: Any) -> Any:
            if len(queries) > 1:
                raise Error("too_large", "as if the answers were large")
            parts.append(read(*queries, **options))
            if len(parts) == 1:
                keelctl("checkpoint", "rollback", str(number), "--yes")
            return parts[-1]

        with mock.patch.object(state._api.routed, "read", one_at_a_time):
            self.assertEqual(state.get_many(["a", "b"]), [None, None])

    def test_each_client_is_told_once(self) -> None:
        writes: dict[str, Callable[[Client], object]] = {
            "keyed": lambda c: self.counter(c).add("k", 1),
            "renewed": lambda c: self.counter(c).add("k", 1),
            "reader": lambda c: self.counter(c).add("k", 1),
            "broadcast": lambda c: c.broadcast(self.name, STRING, INT64).put("k", 1),
            "watermark": lambda c: c.keyspace(self.name, STRING).advance_watermark(NOON),
        }
        clients, unused = {name: self.connect() for name in writes}, self.connect()
        self.counter(unused)
        number = json.loads(keelctl("checkpoint", "create", "-o", "json"))["number"]
        for name, write in writes.items():
            if name == "reader":
                self.counter(clients[name]).get("k")
            else:
                write(clients[name])
        keelctl("checkpoint", "rollback", str(number), "--yes")
        for session in clients["renewed"]._api.sessions._idle:
            session.renewed -= 3600

        for name, write in writes.items():
            self.assertIsNone(self.counter(clients[name]).get("k"), name)
            with self.fails("rolled_back"):
                write(clients[name])
        self.assertEqual(self.client.broadcast(self.name, STRING, INT64).entries(linearizable=True), {})
        for name, write in writes.items():
            write(clients[name])
        self.counter(unused).add("k", 1)
        self.assertEqual(self.counter(unused).get("k"), 4)
