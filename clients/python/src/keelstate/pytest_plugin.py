"""Fixtures for pytest, which loads this module once the package is installed."""

from collections.abc import Iterator

import pytest

from . import Client
from .testing import Node, NodeError


@pytest.fixture
def keelstate_node() -> Iterator[Node]:
    """An empty Keelstate cluster of one node, for this test alone. Its address is `endpoint`."""
    try:
        node = Node()
    except NodeError as e:
        raise pytest.fail.Exception(str(e), pytrace=False) from None
    with node:
        yield node


@pytest.fixture
def keelstate_client(keelstate_node: Node) -> Iterator[Client]:
    """A keelstate.Client of keelstate_node."""
    with Client(keelstate_node.endpoint) as client:
        yield client
