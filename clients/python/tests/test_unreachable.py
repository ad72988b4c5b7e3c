"""What a client says when its endpoints do not work."""

import subprocess
import sys
from unittest import mock

from keelstate import INT64, STRING, Error
from ports import Port
from support import ENDPOINTS, ClusterTest

WAITING = """
import sys, keelstate
keelstate._outage._PATIENCE_SECONDS = 0.1
keelstate.Client(sys.argv[1:], timeout=90).key_groups()
"""


class Unreachable(ClusterTest):
    def setUp(self) -> None:
        super().setUp()
        self.silent, self.dead = (self.enterContext(port).address for port in (Port().lead_to(), Port()))

    def test_the_error_names_each_address(self) -> None:
        with self.assertRaisesRegex(Error, f"{self.silent}: no answer in time; {self.dead}: .*refused"):
            self.connect([self.silent, self.dead], timeout=2).key_groups()

    def test_a_silent_endpoint_does_not_hide_the_next(self) -> None:
        with mock.patch("keelstate._connection.ATTEMPT_SECONDS", 3600):
            space = self.connect([self.silent, self.dead, ENDPOINTS[0]]).keyspace(self.name, STRING)
            self.assertTrue(space.value("v", INT64).compare_and_set("k", None, 1))

    def test_a_program_without_logging_says_that_it_waits(self) -> None:
        program = self.enterContext(subprocess.Popen(
            [sys.executable, "-c", WAITING, self.silent, self.dead], stderr=subprocess.PIPE, text=True))
        self.addCleanup(program.kill)
        line = next(line for line in program.stderr or () if self.silent in line)
        self.assertRegex(line, f"^waiting for the cluster: {self.silent}: no answer in time; {self.dead}: ")
