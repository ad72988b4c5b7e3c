import asyncio
import gc
import inspect
import io
import itertools
import unittest
import weakref
from contextlib import aclosing, redirect_stdout
from datetime import datetime, UTC
from pathlib import Path

import keelstate
from keelstate import FLOAT64, INT64, STRING, Error, OutcomeUnknown, PositionMismatch, aio
from support import ENDPOINTS, until
from tap import LOSE_ANSWER, Tap, refusal


async def impatiently(items):
    """Return the next item, after cancelling the wait for it at least once if it needs the network."""
    for attempt in itertools.count():
        waiting = asyncio.ensure_future(anext(items))
        await asyncio.wait([waiting], timeout=attempt / 1000)
        if not waiting.cancel():
            return waiting.result()
        await asyncio.wait([waiting])


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.name = "aio." + self.id().rpartition(".")[2]
        self.client = await self.enterAsyncContext(aio.Client(ENDPOINTS, timeout=90))
        self.space = self.client.keyspace(self.name, STRING)

    def test_both_clients_have_the_same_methods(self):
        def methods(kind):
            return {name: [(p.name, p.kind, p.default) for p in inspect.signature(method).parameters.values()]
                    for name, method in inspect.getmembers(kind, inspect.isfunction) if name[0] != "_"}

        for name in aio.__all__:
            self.assertEqual(methods(getattr(aio, name)), methods(getattr(keelstate, name)), name)

    def test_the_other_readme_examples(self):
        blocks = (Path(__file__).parents[1] / "README.md").read_text().split("```python")[2:-1]
        scope = {"client": self.enterContext(keelstate.Client(ENDPOINTS, timeout=90)), **vars(keelstate)}
        with redirect_stdout(io.StringIO()) as out:
            for block in blocks:
                exec(block.split("```")[0].replace("127.0.0.1:7401", ENDPOINTS[0]), scope)
        self.assertEqual(out.getvalue().splitlines(), [
            "100 [100, None]", "ada 100", "order-1 book None False", "order-1 book None True",
            "order-1 book 1299 False", "[17]", "3 [5, 6]", "ada 2026-01-01 12:00:00+00:00",
            "[(20, 102)]", "put ada tea 2", "100"])

    async def test_a_job_with_timers_ranges_and_a_feed(self):
        stock = await self.space.map("m", INT64, INT64, feed=keelstate.Feed())
        timers, job = await self.space.processing_timers("t"), await self.space.job("j")
        owner = await job.acquire_share(0, 1)
        await stock.put("k", 0, 0)

        async def copy():
            seen = []
            async with aclosing(stock.watch(start="content")) as pages:
                async for page in pages:
                    if len(seen := seen + [change.user_key for change in page.changes]) == 3:
                        return seen

        copied, due, unwanted = map(asyncio.create_task, (copy(), timers.due(), timers.due()))
        self.assertEqual(await timers.due(timeout=0.02), [])
        unwanted.cancel()
        batch = owner.batch().record("p", 0, stock.put_all_op("k", {1: 1, 2: 2}))
        await (await batch.add(timers.set_op("k", datetime.now(UTC))).start()).wait()
        await owner.flush()
        self.assertEqual((await copied, [await timers.consume(t) for t in await due]), ([0, 1, 2], [True]))
        self.assertEqual([e async for e in stock.items("k", keelstate.Bounds(before=2), reverse=True)],
                         [(1, 1), (0, 0)])
        self.assertEqual((await job.acquire()).offset("p"), 1)
        with self.assertRaises(keelstate.Fenced):
            await owner.flush()

    async def test_keyed_state(self):
        value, log = await self.space.value("v", INT64), await self.space.list("l", INT64)
        stock = await self.space.map("m", STRING, INT64)
        mean = await self.space.aggregating("a", "mean", INT64, FLOAT64)
        await asyncio.gather(*(mean.add("k", n) for n in range(200)), value.set("k", 1),
                             log.update("k", range(10_001)), stock.put_all("k", {"a": 1, "b": None}))
        self.assertEqual((await mean.get("k"), await log.get("k")), (99.5, list(range(10_001))))
        self.assertEqual([await value.compare_and_set("k", 1, n) for n in (2, 3)], [True, False])
        self.assertEqual([entry async for entry in stock.items("k")], [("a", 1), ("b", None)])
        await self.client.commit(value.clear_op("k"), stock.remove_op("k", "a"))
        self.assertEqual((await value.load("k"), await stock.contains("k", "a")), (None, False))

    async def test_batches_and_scans(self):
        log, keys = await self.space.list("l", INT64), list("abcdefgh")
        pending = [await self.client.batch().add(log.add_many_op((key, n) for key in keys)).start()
                   for n in range(50)]
        await asyncio.gather(*(batch.wait() for batch in pending))
        self.assertEqual([await log.get(key) for key in keys], [list(range(50))] * len(keys))
        self.assertCountEqual([item.key async for item in log.scan_keys()], keys)
        value, reads = await self.space.value("v", INT64), self.client.read_batch()
        await self.client.batch().add(value.set_many_op({"a": 1})).commit()
        answer = reads.add(value.get_many_op(["a", "b"]))
        await reads.run()
        self.assertEqual(answer.get(), [1, None])

    async def test_cancellation(self):
        tap, log = Tap(self), await self.space.list("l", INT64)
        await log.add("k", 0)
        tap.rule = lambda request: LOSE_ANSWER
        pending = await self.client.batch().add(log.add_op("k", 1)).start()
        waiting = asyncio.create_task(pending.wait())
        await asyncio.to_thread(until, lambda: tap.lost_answers)
        waiting.cancel()
        with self.assertRaises(OutcomeUnknown):
            await pending.wait(0)
        tap.heal()
        await pending.wait()

        tap.rule = lambda request: refusal("overloaded", retryable=True, retry_after_ms=3_600_000)
        refused = asyncio.create_task(log.add("k", 2))
        (lane,) = self.client._api.writer._lanes.values()
        await asyncio.to_thread(until, lambda: lane.resume_at)
        refused.cancel()
        await asyncio.wait([refused])
        await self.client.flush(0)  # the write was withdrawn
        self.assertEqual(await log.get("k"), [0, 1])

    async def test_a_cancelled_commit_of_an_owner_needs_a_reload(self):
        tap, counts = Tap(self), await self.space.reducing("counts", "sum", INT64)
        owner = await (await self.space.job("j")).acquire()

        def commit(offset, key):
            return owner.batch().record("p", offset, counts.add_op(key, 1)).atomic().commit()

        tap.rule, before = lambda request: refusal("overloaded", retryable=True), len(tap.requests)
        cancelled = asyncio.create_task(commit(0, "a"))
        await asyncio.to_thread(until, lambda: len(tap.requests) > before)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        tap.heal()
        with self.assertRaisesRegex(PositionMismatch, "CancelledError; call reload"):
            await commit(1, "b")
        self.assertEqual(owner.offset("p"), 0)
        await owner.reload()
        for offset in range(owner.offset("p"), 2):
            await commit(offset, "ab"[offset])
        self.assertEqual(await counts.get_many(["a", "b"]), [1, 1])

    async def test_no_batch_passes_a_commit_that_was_cancelled_before_it_began(self):
        counts = await self.space.reducing("counts", "sum", INT64)
        owner = await (await self.space.job("j")).acquire()

        def batch(offset, partition="p"):
            return owner.batch().record(partition, offset, counts.add_op("a", 1))

        for send in aio.OwnedBatch.commit, aio.OwnedBatch.start:
            asyncio.create_task(send(batch(0))).cancel()
            await batch(0, send.__name__).commit()
            with self.assertRaisesRegex(PositionMismatch, "cancelled before it began"):
                await batch(1).commit()
            await owner.reload()
        asyncio.create_task(batch(0).commit()).cancel()
        await asyncio.gather(*(batch(offset).commit() for offset in range(5)))  # the same record may follow
        self.assertEqual(await counts.get("a"), 7)

    async def test_iterators_continue_after_a_cancelled_wait(self):
        stock = await self.space.map("m", INT64, INT64, feed=keelstate.Feed())
        rules, entries = self.client.broadcast(self.name, STRING, INT64), dict.fromkeys(range(2500), 1)
        await stock.put_all("k", entries)
        for items in stock.items("k"), stock.items("k", reverse=True), stock.scan():
            self.assertEqual(len({repr(await impatiently(items)) for _ in entries}), len(entries))
            self.assertIsNone(await anext(items, None))

        async with aclosing(stock.watch(start="content")) as pages:
            seen = []
            for more in range(2500, 2503):
                await stock.put("k", more, 1)
                while more not in seen:
                    seen += [change.user_key for change in (await impatiently(pages)).changes]
            self.assertEqual(seen, list(range(2503)))

        await rules.put("a", 1)
        async with aclosing(rules.watch()) as updates:
            await impatiently(updates)
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(anext(updates), 0.01)
            await rules.put("b", 2)
            self.assertEqual((await anext(updates)).entries, {"b": 2})

    async def test_an_iterator_leaves_no_task_and_does_not_end_in_silence(self):
        rules = self.client.broadcast(self.name, STRING, INT64)
        await rules.put("a", 1)

        async def abandoned_wait():
            updates, before = rules.watch(), asyncio.all_tasks()
            await anext(updates)
            waiting = asyncio.ensure_future(anext(updates))
            await asyncio.wait([waiting], timeout=0)
            with self.assertRaisesRegex(RuntimeError, "another task"):
                await anext(updates)
            waiting.cancel()
            await asyncio.wait([waiting])
            (reading,) = asyncio.all_tasks() - before
            return updates, reading

        updates, reading = await abandoned_wait()
        await updates.aclose()
        self.assertEqual((reading.cancelled(), await anext(updates, None)), (True, None))

        updates, reading = await abandoned_wait()
        reading.cancel()
        with self.assertRaisesRegex(Error, "^closed.*new iterator"):
            await anext(updates)

        updates, reading = await abandoned_wait()
        updates = weakref.ref(updates)
        await asyncio.to_thread(until, lambda: gc.collect() >= 0 and updates() is None and reading.done())

    async def test_join_with_a_coroutine(self):
        join, rows = await self.space.join("j", "inner", INT64, INT64), asyncio.Queue()
        joiner = join.joiner(rows.put)
        await joiner.add(join.left("k", 1))
        await joiner.add(join.right("k", 2))
        await joiner.flush()
        self.assertEqual((rows.qsize(), rows.get_nowait().right), (1, 2))

    async def test_non_keyed_state(self):
        rules = self.client.broadcast(self.name, STRING, INT64)
        await rules.put("a", 1)
        async with aclosing(rules.watch()) as updates:
            self.assertEqual((await anext(updates)).entries, {"a": 1})
            following = asyncio.create_task(anext(updates))
            await rules.remove("a")
            self.assertEqual(((await following).removed, await rules.entries()), (["a"], {}))
        offsets = await self.client.operator_list(self.name + ".offsets", INT64, parallelism=2)
        await offsets.update(1, [7])
        self.assertEqual(await offsets.all(), [7])

    async def test_closed(self):
        value = await self.space.value("v", INT64)
        await value.set("k", 1)
        await self.client.close()
        for call in value.get("k"), value.set("k", 2), self.space.value("v", INT64), anext(value.scan()):
            with self.assertRaisesRegex(Error, "^closed"):
                await call
