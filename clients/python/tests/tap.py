"""Stands between the client and its streams to real nodes."""

import queue
import threading
import time
from unittest import mock

import grpc

from keelstate._link import Attempt
from keelstate.v1 import common_pb2
from keelstate.v1 import state_pb2 as pb

PASS, LOSE_REQUEST, LOSE_ANSWER = "pass", "lose the request", "lose the answer"


def refusal(reason, **fields):
    return common_pb2.ErrorDetail(reason=reason, outcome=common_pb2.OUTCOME_NOT_APPLIED, **fields)


UNAVAILABLE = refusal("unavailable", retryable=True)


def break_scans_after_a_page(items):
    """Return a context in which the stream of each scan fails after so many items."""
    stream = Attempt.stream

    class OnePage:
        def __init__(self, call):
            self.call, self.cancel, self.cancelled, self.read = call, call.cancel, call.cancelled, False

        def __next__(self):
            if self.read:
                self.cancel()
                raise self.call  # it is a grpc.RpcError
            self.read = True
            return next(self.call)

    def short(attempt, method, request, reply):
        request.page_items = items
        return OnePage(stream(attempt, method, request, reply))

    return mock.patch.object(Attempt, "stream", short)


class Tap:
    """`rule` gets each request, and returns one of the constants or a refusal to answer it with."""

    def __init__(self, test):
        self.rule = lambda request: PASS
        self.requests = []  # time, address and request
        self.lost_answers = []
        self._streams = []
        exchange = Attempt.exchange

        def tapped(attempt, method, requests, reply):
            if reply is not pb.WriteResults:
                return exchange(attempt, method, requests, reply)
            stream = _Stream(self, attempt.address)
            stream.start(exchange(attempt, method, stream.filter(requests), reply))
            self._streams.append(stream)
            return stream

        test.enterContext(mock.patch.object(Attempt, "exchange", tapped))

    def heal(self, rule=lambda request: PASS):
        """Break the streams, so that the client notices its losses."""
        self.rule = rule
        for stream in self._streams:
            stream.cancel()


class _Stream:
    def __init__(self, tap, address):
        self._tap, self._address = tap, address
        self._answers, self._to_lose = queue.SimpleQueue(), set()

    def filter(self, messages):
        for message in messages:
            passed = []
            for request in pb.WriteBatch.FromString(message).requests:
                verdict = self._tap.rule(request)
                self._tap.requests.append((time.monotonic(), self._address, request))
                if isinstance(verdict, common_pb2.ErrorDetail):
                    refused = pb.WriteResult(tag=request.tag, error=verdict)
                    self._answers.put(pb.WriteResults(results=[refused]))
                    continue
                if verdict == LOSE_ANSWER:
                    self._to_lose.add(request.tag)
                if verdict != LOSE_REQUEST:
                    passed.append(request)
            if passed:
                yield pb.WriteBatch(requests=passed).SerializeToString()

    def start(self, call):
        self.cancel = call.cancel
        threading.Thread(target=self._receive, args=[call], daemon=True).start()

    def _receive(self, call):
        try:
            for message in call:
                self._tap.lost_answers += [r for r in message.results if r.tag in self._to_lose]
                kept = [r for r in message.results if r.tag not in self._to_lose]
                self._answers.put(pb.WriteResults(results=kept))
            self._answers.put(StopIteration())
        except grpc.RpcError as e:
            self._answers.put(e)

    def __iter__(self):
        return self

    def __next__(self):
        if isinstance(answer := self._answers.get(), Exception):
            raise answer
        return answer
