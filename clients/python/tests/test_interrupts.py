"""Signal handlers at every point of a call, and nodes that hang."""

import asyncio
import dis
import os
import signal
import subprocess
import sys
import threading
import warnings
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from types import FrameType
from unittest import mock

from keelstate import INT64, STRING, Error, Feed, aio
from keelstate._interrupts import held
from keelstate.testing import Node
from support import NODE, ClusterTest

KEYS = [f"key {n}" for n in range(6)]
TERMINATED = """
import atexit, signal, sys
from keelstate import INT64, STRING, Client, _lane

atexit.register(lambda: print(client._api.connection._closed.is_set))
with Client(sys.argv[1], direct=True, timeout=90) as client:
    signal.signal(signal.SIGTERM, lambda *_: (client.close(), sys.exit(3)))
    _lane.Lane.add = lambda *_: signal.raise_signal(signal.SIGTERM)
    client.keyspace("terminated", STRING).value("v", INT64).set("k", 1)
"""


def entering(frame: FrameType) -> bool:
    """Say whether the frame is calling __enter__ for a with statement. Python handles no signal there."""
    return frame.f_code.co_code[frame.f_lasti - 2] == dis.opmap["LOAD_SPECIAL"]


class Interrupter:
    """Runs a handler where Python looks for signals: as a function begins, and after a built-in one."""

    def __init__(self, point_of: Callable[[FrameType], object]) -> None:
        self.seen: set[object] = set()
        self._point_of = point_of  # false where nothing is to happen

    def run(self, call: Callable[[], object], handler: Callable[[], None]) -> bool:
        """Interrupt the call at one new point, and say whether there was one."""
        before = len(self.seen)

        def profile(frame: FrameType, event: str, _: object) -> None:
            looks = event == "call" or event == "c_return" and not entering(frame)
            if looks and (point := self._point_of(frame)) and point not in self.seen:
                self.seen.add(point)
                sys.setprofile(None)
                handler()

        sys.setprofile(profile)
        try:
            call()
        finally:
            sys.setprofile(None)
        return len(self.seen) > before


def step(frame: FrameType | None, *modules: str) -> object:
    """Return the position of a frame, if it is in one of the modules."""
    return frame and frame.f_globals.get("__name__", "").startswith(modules) and (frame.f_code, frame.f_lasti)


def interrupt() -> None:
    raise KeyboardInterrupt


class Interrupts(ClusterTest):
    @classmethod
    def setUpClass(cls) -> None:
        cls.node = cls.enterClassContext(Node(NODE))
        cls.endpoints = [cls.node.endpoint]

    def test_sigterm_in_the_middle_of_a_write(self) -> None:
        done = subprocess.run([sys.executable, "-c", TERMINATED, *self.endpoints],
                              capture_output=True, text=True, timeout=100)
        self.assertEqual((done.returncode, done.stdout), (3, "True\n"), done.stderr)

    def test_close_under_the_locks_of_a_call(self) -> None:
        self.enterContext(mock.patch("keelstate._interrupts._CLOSE_SECONDS", 3600))

        def function_under_a_lock(frame: FrameType) -> object:
            locked = held(connection.routing_lock) or held(connection.paths.lock)
            return locked and step(frame, "keelstate._") and frame.f_code

        def work() -> None:
            value = client.keyspace(self.name, STRING).value("v", INT64)
            value.set("k", 1)
            self.assertEqual([value.get("k")], [item.value for item in value.scan()])

        def handler() -> None:
            self.assertRaisesRegex(Error, "set a flag", client.flush)
            client.close()
            client.close()

        points, more = Interrupter(function_under_a_lock), True
        while more:
            with self.connect(direct=True) as client:
                connection = client._api.connection
                try:
                    more = points.run(work, handler)
                except Error as e:
                    self.assertEqual(e.reason, "closed", e)
            with self.fails("closed"):
                work()
        self.assertGreater(len(points.seen), 20)

    def test_keyboard_interrupt_at_any_step_harms_no_other_batch(self) -> None:
        self.enterContext(warnings.catch_warnings(action="ignore"))  # of coroutines that never began
        self.enterContext(mock.patch("sys.unraisablehook"))  # of interrupts in finalizers
        client = self.connect(direct=True)
        log = client.keyspace(self.name, STRING).list("l", INT64)
        points, more, number = Interrupter(lambda frame: step(frame, "keelstate._")), True, 0

        def work() -> None:
            client.batch().add(log.add_many_op((key, number + 1) for key in KEYS)).commit()
            log.is_empty("k")

        while more:
            number += 2
            earlier = client.batch().add(log.add_many_op((key, number) for key in KEYS)).start()
            with suppress(KeyboardInterrupt):
                more = points.run(work, interrupt)
            earlier.wait()
            client.flush()
        self.assertGreater(len(points.seen), 100)
        for stored in map(log.get, KEYS):
            self.assertEqual(stored, sorted({*stored, *range(2, number + 1, 2)}))

    def test_keyboard_interrupt_leaves_no_lock_of_grpc_held(self) -> None:
        def around_a_lock(frame: FrameType) -> object:
            point = step(frame, "threading", "contextlib"), step(frame.f_back, "grpc")
            return all(point) and "__del__" not in str(point) and point

        def work() -> None:
            self.assertEqual([value.get("k")], [item.value for item in value.scan()])

        value, points, more = self.space.value("v", INT64), Interrupter(around_a_lock), True
        value.set("k", 1)
        with mock.patch("threading.excepthook") as died, self.client, ThreadPoolExecutor(1) as other:
            while more:
                try:
                    more = points.run(work, interrupt)
                except KeyboardInterrupt:
                    other.submit(work).result()
        self.assertGreater(len(points.seen), 5)
        died.assert_not_called()

    def test_every_call_ends_when_the_node_hangs(self) -> None:
        client = self.connect(direct=True)
        space, rules = client.keyspace(self.name, STRING), client.broadcast(self.name, STRING, INT64)
        value, routed = space.value("v", INT64, feed=Feed()), self.space.value("v", INT64)
        job, timers = space.job("job"), space.processing_timers("timers")
        value.set("k", 1)
        for module in ("_connection", "_pipe", "_lane", "_reader", "_scan"):
            self.enterContext(mock.patch(f"keelstate.{module}.ATTEMPT_SECONDS", 3600))
        client._api.connection.timeout = self.client._api.connection.timeout = 0.1
        self.node._process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.node._process.send_signal, signal.SIGCONT)
        os.waitpid(self.node._process.pid, os.WUNTRACED)
        for number, call in enumerate((
            lambda: next(value.scan()), lambda: value.get("k"), lambda: routed.get("k"), timers.due,
            lambda: next(value.watch(start="content")), lambda: routed.set("k", 2), lambda: value.set("k", 2),
            rules.entries, rules.mirror, rules.clear, job.acquire, lambda: space.list("l", INT64),
        )):
            with self.subTest(number), self.assertRaisesRegex(Error, "^deadline: ") as raised:
                call()
            self.assertNotIn("unavailable", raised.exception.message)  # no keepalive had to end it

    def test_the_wait_for_a_thread_counts_against_the_timeout(self) -> None:
        async def queue_up() -> None:
            async with aio.Client(self.endpoints, timeout=0.1) as client:
                busy = asyncio.create_task(client._api.blocking(release.wait))
                late = asyncio.create_task(client.broadcast(self.name, STRING, INT64).put("k", 1))
                await asyncio.sleep(0)
                await asyncio.sleep(0.2)
                release.set()
                await asyncio.gather(busy, late)

        release = threading.Event()
        with mock.patch("keelstate._waiting._BLOCKING_CALLS", 1), self.fails("deadline", "could be sent"):
            asyncio.run(queue_up())
