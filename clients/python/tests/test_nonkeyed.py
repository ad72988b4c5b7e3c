from keelstate import INT64, JSON, STRING, Codec, Error, InvalidArgument
from support import ClusterTest, keelctl, until


class NonKeyed(ClusterTest):
    def test_split_list(self):
        two = self.client.operator_list(self.name, INT64, parallelism=2)
        two.update(0, [1, 2, 3])
        two.add(1, 4, 5)
        self.assertEqual(self.connect().operator_list(self.name, INT64).get(1), [4, 5])
        three = self.client.operator_list(self.name, INT64, parallelism=3)
        self.assertEqual([three.get(n) for n in range(three.parallelism)], [[1, 2], [3, 4], [5]])
        self.client.operator_list(self.name, INT64, parallelism=2).clear(0)
        for stale in lambda: two.get(0), lambda: two.add(0, 9), lambda: three.get(0):
            with self.fails("conflict"):
                stale()
        current = self.client.operator_list(self.name, INT64)
        self.assertEqual(current.all(), [4, 5])
        current.drop()
        with self.fails("undeclared_state", "give a parallelism"):
            self.client.operator_list(self.name, INT64)

    def test_union_list(self):
        self.client.operator_list(self.name, STRING, parallelism=1, distribution="union").add(0, "a", "b")
        two = self.client.operator_list(self.name, STRING, parallelism=2, distribution="union")
        self.assertEqual((two.get(0), two.get(1), two.all()), (["a", "b"],) * 3)
        with self.fails("conflict"):
            self.client.operator_list(self.name, INT64).get(0)
        for text, mistake in {
            "subtask: use a number from 0 to 1": lambda: two.get(2),
            "in a list": lambda: two.update(0, "ab"),
            "parallelism": lambda: self.client.operator_list(self.name, STRING, parallelism=0),
            "distribution": lambda: self.client.operator_list(self.name, STRING, distribution="all"),
        }.items():
            with self.fails("invalid_argument", text, InvalidArgument):
                mistake()

    def test_mirror(self):
        rules = self.connect().broadcast(self.name, STRING, JSON)
        limits = Codec("json", JSON.encode, lambda data: int(JSON.decode(data)))
        first = rules.put_all({"a": 1, "null": None})
        with self.client.broadcast(self.name, STRING, limits).mirror() as mirror:
            mirror.wait_for_revision(first)
            self.assertEqual((mirror.entries(), mirror.contains("null")), ({"a": 1, "null": None}, True))
            mirror.wait_for_revision(rules.put_all({"b": 2, "bad": "x"}, replace=True))
            self.assertEqual((mirror.get("a"), mirror.get("b")), (None, 2))
            for read in mirror.entries, lambda: mirror.get("bad"):
                with self.fails("invalid_argument", "entry 'bad'", InvalidArgument):
                    read()
            mirror.wait_for_revision(last := rules.remove("bad"))
            self.assertEqual(mirror.entries(), {"b": 2})
            with self.fails("deadline", "the mirror is at revision"):
                mirror.wait_for_revision(last + 10**9, timeout=0)
        with self.fails("closed"):
            mirror.get("b")

    def test_a_mirror_fails_while_it_is_refused(self):
        rules, retyped = (self.client.broadcast(self.name, STRING, codec) for codec in (INT64, STRING))
        rules.put("a", 1)
        with self.fails("conflict"):
            retyped.mirror()
        mirror = rules.mirror()

        def refused():
            try:
                mirror.get("a")
            except Error as e:
                return e.reason == "conflict"

        keelctl("broadcast", "drop", self.name, "--yes")
        retyped.put("a", "one")
        until(refused)
        keelctl("broadcast", "drop", self.name, "--yes")
        mirror.wait_for_revision(rules.put("a", 2))
        self.assertEqual(mirror.get("a"), 2)
        self.client.close()
        with self.fails("closed"):
            mirror.get("a")
