"""The extra "metrics" with OpenTelemetry's SDK, and a detour with the newest grpcio."""

import asyncio
import socket
import time
from typing import Any

import pytest
from opentelemetry.metrics import set_meter_provider
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader

from keelstate import INT64, STRING, Client, Error, PreconditionFailed, aio
from keelstate._link import Attempt, Link, Path
from keelstate._paths import Paths
from keelstate.testing import Node


class Meters:
    def __init__(self) -> None:
        self._reader = InMemoryMetricReader()
        self.provider = MeterProvider([self._reader])

    def read(self, name: str, field: str = "value") -> dict[str, Any]:
        """Return a field of a metric's points, by their labels."""
        (scope,) = self._reader.get_metrics_data().resource_metrics[0].scope_metrics
        assert scope.scope.name == "keelstate.client"
        return {" ".join(point.attributes.values()): getattr(point, field) for metric in scope.metrics
                if metric.name == "keelstate.client." + name for point in metric.data.data_points}


def test_each_call_counts_once(keelstate_node: Node) -> None:
    for direct in (False, True):
        meters = Meters()
        with Client(keelstate_node.endpoint, direct=direct, meter_provider=meters.provider) as client:
            value = client.keyspace("bank", STRING).value("v", INT64)
            value.set("k", 1)
            assert not value.compare_and_set("k", 0, 2)
            refused = client.batch().add(value.set_op("k", 3)).require(value.if_absent("k")).start()
            for _ in range(2):
                pytest.raises(PreconditionFailed, refused.wait)
            client.batch().add(value.set_many_op((str(n), n) for n in range(20))).start()
            client.flush()
            assert value.get_many(["k", "7"]) == [1, 7] and len(list(value.scan())) == 21
        pytest.raises(Error, value.get, "k")
        calls = meters.read("calls")
        assert calls == meters.read("call.duration", "count")
        assert calls.pop("control") >= 3 and calls == {"write": 4, "read": 2, "scan": 1}
        assert meters.read("errors") == {"write precondition_failed": 2, "read closed": 1}
        assert meters.read("call.duration", "explicit_bounds")["write"][:2] == (0.0005, 0.001)


def test_a_detour(keelstate_node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def hide(paths: Paths, topology: Any) -> None:
        topology.nodes[0].grpc_address = f"127.0.0.1:{dead.getsockname()[1]}"
        learn(paths, topology)

    meters, learn, deadline = Meters(), Paths.learn, time.monotonic() + 90
    monkeypatch.setattr(Paths, "learn", hide)
    # An endpoint that is the node itself would also answer without the CONNECT, so one must name no node.
    stranger = Link(Path(keelstate_node.endpoint, "nobody", keelstate_node.endpoint), None)
    assert "404" in Attempt(stranger, 90, "").probe().details()
    stranger.close()
    with socket.socket() as dead, Client(keelstate_node.endpoint, meter_provider=meters.provider) as client:
        dead.bind(("127.0.0.1", 0))
        client.batch().add(client.keyspace("bank", STRING).value("v", INT64).set_op("k", 1)).commit()
        while meters.read("detours") != {"": 1}:
            assert time.monotonic() < deadline
    assert meters.read("detours") == {"": 0}


def test_a_global_provider_that_is_set_later(keelstate_node: Node) -> None:
    async def work() -> None:
        async with aio.Client(keelstate_node.endpoint) as client:
            set_meter_provider(meters.provider)
            await (await client.keyspace("bank", STRING).value("v", INT64)).set("k", 1)

    meters = Meters()
    asyncio.run(work())
    assert meters.read("calls")["write"] == 1
