"""The cluster that internal/harness/crashtest starts for these tests. Run them with `make python`."""

import os
import subprocess
import unittest
from contextlib import contextmanager

import keelstate

ENDPOINTS = os.environ["KEELSTATE_ENDPOINTS"].split(",")


def keelctl(*args):
    command = [os.environ["KEELCTL"], "--timeout", "90s", *args]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


class ClusterTest(unittest.TestCase):
    def setUp(self):
        self.name = self.id().rpartition(".")[2]
        self.client = self.connect()
        self.space = self.client.keyspace(self.name, keelstate.STRING)

    def connect(self, endpoints=ENDPOINTS, timeout=90, **options):
        return self.enterContext(keelstate.Client(endpoints, timeout=timeout, **options))

    @contextmanager
    def fails(self, reason, text="", kind=keelstate.Error):
        with self.assertRaisesRegex(keelstate.Error, text) as raised:
            yield
        self.assertEqual((type(raised.exception), raised.exception.reason), (kind, reason), raised.exception)
