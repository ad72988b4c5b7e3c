from keelstate import FLOAT64, INT32, INT64, STRING, InvalidArgument, KeyItem, ScanItem
from support import ClusterTest


class Scans(ClusterTest):
    def test_ranges_namespaces_and_limits(self):
        value, keys = self.space.value("v", INT64), list(map(str, range(3000)))
        self.client.batch().add(value.set_many_op((key, int(key)) for key in keys),
                                value.namespace("").set_op("0", -1)).commit()
        everything = list(value.scan())
        self.assertCountEqual([(item.key, item.value) for item in everything], [(k, int(k)) for k in keys])
        groups = [item.key_group for item in everything]
        self.assertEqual(groups, sorted(groups))
        for part in range(0, 1), range(30, 100), range(5, 5), range(100, self.client.key_groups()):
            self.assertEqual(list(value.scan(key_groups=part)),
                             [i for i in everything if i.key_group in part])
        for limit in 0, 1, 1500, 5000:
            self.assertEqual(list(value.scan(limit=limit)), everything[:limit])
        other = value.namespace("")
        self.assertEqual(list(other.scan()),
                         [ScanItem("0", b"", self.space.key_group("0"), -1, other.load("0").version)])
        self.assertEqual(len(list(other.scan_keys(all_namespaces=True))), len(keys) + 1)

    def test_items_are_typed(self):
        log, stock = self.space.list("l", STRING), self.space.map("m", INT32, STRING)
        mean = self.space.aggregating("a", "mean", INT64, FLOAT64)
        self.client.commit(
            log.add_op("k", "b", "a"), stock.put_all_op("k", {1: "x", -1: None}), mean.add_op("k", 1, 2))
        for state, values in (log, ["b", "a"]), (stock, [(-1, None), (1, "x")]), (mean, [1.5]):
            self.assertEqual([item.value for item in state.scan()], values)
            self.assertEqual(list(state.scan_keys()), [KeyItem("k", None, self.space.key_group("k"))])

    def test_scan_mistakes_are_named(self):
        value = self.space.value("v", INT64)
        for field, wrong in (("key_groups", range(0, 40_000)), ("key_groups", range(0, 9, 2)),
                             ("key_groups", range(9, 3)), ("key_groups", (0, 9)), ("limit", -1)):
            with self.fails("invalid_argument", field + ": use", InvalidArgument):
                next(value.scan(**{field: wrong}))
