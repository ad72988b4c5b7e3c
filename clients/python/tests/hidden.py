"""A cluster with TLS whose nodes n1 to n3 advertise ports that the test holds."""

import logging
import logging.handlers
from pathlib import Path
from typing import Any

from keelstate import INT64, STRING, Client, Feed, List
from keelstate._waiting import run
from ports import Port
from support import CERTS_DIR, ENDPOINTS, ClusterTest, keelctl

KEYS = [f"key {n}" for n in range(24)]


class HiddenTest(ClusterTest):
    def setUp(self) -> None:
        self.name = self.id().rpartition(".")[2]
        with self.connect() as client:
            api = client._api
            addresses = run(api.router.ready(api.waiter, api.connection.deadline())).addresses
        self.advertised = [self.enterContext(Port(addresses[node])) for node in sorted(addresses)]
        self.forwarded = self.enterContext(Port()).lead_to(ENDPOINTS[0])
        self.endpoints = [self.forwarded.address]
        self._records, logger = logging.handlers.BufferingHandler(1000), logging.getLogger("keelstate")
        logger.setLevel(logging.INFO)
        logger.addHandler(self._records)
        self.addCleanup(logger.removeHandler, self._records)

    def logged(self, level: str, word: str) -> list[str]:
        lines = [record.getMessage() for record in self._records.buffer if record.levelname == level]
        return [line for line in lines if word in line]

    def reveal(self) -> None:
        for port, node in zip(self.advertised, ENDPOINTS):
            port.lead_to(node)

    def issue(self, *roles: str) -> Path:
        ca = Path(str(CERTS_DIR)).parent
        keelctl("certs", "client", self.name[-40:], "--certs-dir", ca, *roles)
        return ca / self.name[-40:]

    def open(self, **options: Any) -> tuple[Client, List[str, int]]:
        client = self.connect(direct=True, **options)
        return client, client.keyspace(self.name, STRING).list("l", INT64, feed=Feed())

    def write_and_read(self, **options: Any) -> tuple[Client, List[str, int]]:
        client, log = self.open(**options)
        client.batch().add(log.add_many_op((key, 0) for key in KEYS)).commit()
        self.assertEqual([log.get(key) for key in KEYS], [[0]] * len(KEYS))
        self.assertCountEqual([item.key for item in log.scan()], KEYS)
        return client, log
