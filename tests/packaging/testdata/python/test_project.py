"""A user's tests, which get the fixtures from the installed wheel."""

import asyncio

import pytest

from keelstate import INT64, STRING, PreconditionFailed, aio

KEYS = [f"key {n}" for n in range(100)]


def test_batches_and_scans(keelstate_client):
    sums = keelstate_client.keyspace("bank", STRING).reducing("sums", "sum", INT64)
    pending = [keelstate_client.batch().add(sums.add_many_op((key, n) for key in KEYS)).start()
               for n in range(20)]
    assert [len(batch.wait().parts) for batch in pending] == [2] * 20
    assert {item.key: item.value for item in sums.scan()} == dict.fromkeys(KEYS, 190)


def test_each_test_has_an_empty_cluster(keelstate_client):
    bank = keelstate_client.keyspace("bank", STRING)
    sums = bank.reducing("sums", "sum", INT64)
    with pytest.raises(PreconditionFailed):
        keelstate_client.commit(sums.add_op(KEYS[0], 1), conditions=[sums.if_present(KEYS[0])])
    join, rows = bank.join("paid", "inner", STRING, INT64), []
    joiner = join.joiner(rows.append)
    joiner.add(join.left("order", "book"))
    joiner.add(join.right("order", 12))
    joiner.flush()
    assert [(row.left, row.right) for row in rows] == [("book", 12)]


def test_asyncio(keelstate_node):
    async def work():
        async with aio.Client(keelstate_node.endpoint) as client:
            value = await client.keyspace("bank", STRING).value("v", INT64)
            await asyncio.gather(*(value.set(key, 1) for key in KEYS))
            rules = client.broadcast("rules", STRING, INT64)
            with await rules.mirror() as mirror:
                await mirror.wait_for_revision(await rules.put("limit", 5))
                return await value.get_many(KEYS), mirror.entries()

    assert asyncio.run(work()) == ([1] * len(KEYS), {"limit": 5})
