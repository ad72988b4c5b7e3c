import os
import unittest
from unittest import mock

from keelstate import Client
from keelstate.testing import Node, NodeError
from support import NODE


class TestNode(unittest.TestCase):
    def test_the_variable_names_the_program(self):
        with mock.patch.dict(os.environ, KEELSTATE_NODE_BINARY=str(NODE)), Node() as node:
            with Client(node.endpoint) as client:
                self.assertEqual(client.key_groups(), 128)
            self.assertTrue(os.listdir(node._directory.name))
        self.assertIsNotNone(node._process.returncode)
        self.assertFalse(os.path.exists(node._directory.name))

    def test_failures_name_their_cause(self):
        with mock.patch.dict(os.environ, PATH="", KEELSTATE_NODE_BINARY=""):
            self.assertRaisesRegex(NodeError, "'keelstate-node' was not found.*KEELSTATE_NODE_BINARY", Node)
        self.assertRaisesRegex(NodeError, "(?s)did not become ready.*at least 1", Node, NODE, shards=0)
