import asyncio
import inspect
import io
import unittest
from contextlib import aclosing, redirect_stdout
from datetime import datetime, timezone
from pathlib import Path

import keelstate
from keelstate import FLOAT64, INT64, STRING, Error, OutcomeUnknown, aio
from support import ENDPOINTS, until
from tap import LOSE_ANSWER, Tap, refusal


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
        await (await batch.add(timers.set_op("k", datetime.now(timezone.utc))).start()).wait()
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
