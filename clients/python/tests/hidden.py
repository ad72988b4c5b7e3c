"""A cluster with TLS whose nodes n1 to n3 advertise ports that the test holds."""

import logging
import logging.handlers
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc

from keelstate import INT64, STRING, Client, Feed, List
from keelstate._waiting import run
from ports import Port
from support import CERTS_DIR, ENDPOINTS, ClusterTest, keelctl

CA = Path(str(CERTS_DIR)).parent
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
        keelctl("certs", "client", self.name[-40:], "--certs-dir", CA, *roles)
        return CA / self.name[-40:]

    def other_service(self, certs: Path) -> str:
        """Start a gRPC server without methods, and return its address."""
        service = grpc.server(ThreadPoolExecutor(1))
        port = service.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials(
            [((certs / "tls.key").read_bytes(), (certs / "tls.crt").read_bytes())]))
        service.start()
        self.addCleanup(service.stop, None)
        return f"127.0.0.1:{port}"

    def open(self, **options: Any) -> tuple[Client, List[str, int]]:
        client = self.connect(direct=True, **options)
        return client, client.keyspace(self.name, STRING).list("l", INT64, feed=Feed())

    def write_and_read(self, **options: Any) -> tuple[Client, List[str, int]]:
        client, log = self.open(**options)
        client.batch().add(log.add_many_op((key, 0) for key in KEYS)).commit()
        self.assertEqual([log.get(key) for key in KEYS], [[0]] * len(KEYS))
        self.assertCountEqual([item.key for item in log.scan()], KEYS)
        return client, log
