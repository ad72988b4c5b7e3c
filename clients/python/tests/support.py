"""The cluster that tests/crashtest starts for these tests. Run them with `make python`."""

import os
import subprocess
import time
import unittest
from contextlib import contextmanager
from pathlib import Path

import keelstate
from keelstate.testing import Node

ENDPOINTS = os.environ["KEELSTATE_ENDPOINTS"].split(",")
CERTS_DIR = os.environ.get("KEELSTATE_CERTS_DIR")
NODE = Path(os.environ["KEELCTL"]).with_name("node")
ROOT = Path(__file__).resolve().parents[3]


def golden(package, name, version=1):
    """Return the samples of a Go package by their names."""
    text = (ROOT / "internal/state" / package / f"testdata/golden/v{version}" / name).read_text()
    return dict(line.split(" ", 1) for line in text.splitlines())


def keelctl(*args):
    command = [os.environ["KEELCTL"], "--timeout", "90s", *args]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout


def until(condition):
    deadline = time.monotonic() + 90
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError("the condition never held")
        time.sleep(0.002)


class ClusterTest(unittest.TestCase):
    endpoints = ENDPOINTS

    def setUp(self):
        self.name = self.id().rpartition(".")[2]
        self.client = self.connect()
        self.space = self.client.keyspace(self.name, keelstate.STRING)

    def connect(self, endpoints=None, timeout=90, certs_dir=CERTS_DIR, **options):
        return self.enterContext(
            keelstate.Client(endpoints or self.endpoints, timeout=timeout, certs_dir=certs_dir, **options))

    @contextmanager
    def fails(self, reason, text="", kind=keelstate.Error):
        with self.assertRaisesRegex(keelstate.Error, text) as raised:
            yield raised
        self.assertEqual((type(raised.exception), raised.exception.reason), (kind, reason), raised.exception)


class NodeTest(ClusterTest):
    """Each test has a node of its own with two shards, which it may split, merge and roll back."""

    def setUp(self):
        self.endpoints = [self.enterContext(Node(NODE)).endpoint]
        super().setUp()

    def keelctl(self, *args):
        return keelctl("--endpoints", self.endpoints[0], *map(str, args))
