from contextlib import contextmanager
from unittest import mock

import grpc

from keelstate import INT64, STRING
from keelstate._connection import Attempt
from keelstate.v1 import cluster_pb2
from support import ENDPOINTS, ClusterTest


class LostReply(grpc.RpcError):
    def code(self):
        return grpc.StatusCode.UNAVAILABLE

    def details(self):
        return "the reply was lost"

    def trailing_metadata(self):
        return None


@contextmanager
def losing_replies(count, then=lambda request: None):
    """Lose the replies to the next writes, which the cluster has applied. Yield their nodes."""
    call, nodes = Attempt.call, []

    def lossy(attempt, method, request, reply):
        result = call(attempt, method, request, reply)
        if not method.endswith("/Write") or len(nodes) == count:
            return result
        nodes.append(attempt.address)
        then(request)
        raise LostReply()

    with mock.patch.object(Attempt, "call", lossy):
        yield nodes


class Retries(ClusterTest):
    def end_session(self, session):
        reply, request = cluster_pb2.CloseSessionResponse, cluster_pb2.CloseSessionRequest(id=session)
        self.client._api.connection.call("Cluster/CloseSession", request, reply)
        for endpoint in ENDPOINTS:  # listing states makes the node catch up
            self.connect(endpoint).keyspace(self.name, STRING).list("l", INT64)

    def test_retry_through_other_nodes(self):
        log = self.connect(ENDPOINTS[0]).keyspace(self.name, STRING).list("l", INT64)
        with losing_replies(3) as nodes:
            log.add("k", 1)
        self.assertGreater(len(set(nodes)), 1)
        self.assertEqual(log.get("k"), [1])

    def test_retry_keeps_the_result_of_a_condition(self):
        value = self.space.value("v", INT64)
        with losing_replies(1):
            self.assertTrue(value.compare_and_set("k", None, 1))

    def test_broadcast_retry_does_not_overwrite(self):
        rules = self.client.broadcast(self.name, STRING, INT64)
        with losing_replies(1, lambda _: rules.put("k", 2)):
            rules.put("k", 1)
        self.assertEqual(rules.get("k"), 2)

    def test_idle_session_is_renewed_or_replaced(self):
        log = self.space.list("l", INT64)
        log.add("k", 1)
        (session,) = self.client._api.sessions._idle
        session.renewed -= 3600
        log.add("k", 2)
        self.end_session(session.id)
        session.renewed -= 3600
        log.add("k", 3)
        self.assertEqual((log.get("k"), session.sequence), ([1, 2, 3], 2))
