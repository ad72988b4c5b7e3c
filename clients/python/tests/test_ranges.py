"""Parts of maps, the ends of lists, and the watermark."""

import itertools
from datetime import datetime, timedelta, UTC
from unittest import mock

from keelstate import BYTES, INT64, STRING, TTL, Bounds, InvalidArgument, tuple_of
from support import ClusterTest


class Ranges(ClusterTest):
    def filled(self, codec, user_keys):
        state = self.space.map(codec.type_name.partition("(")[0], codec, INT64).namespace("n")
        state.put_all("k", dict.fromkeys(user_keys, 1))
        return state

    def read(self, state, *bounds, **options):
        return [user_key for user_key, _ in state.items("k", *bounds, **options)]

    def test_bounds_mean_the_same_in_both_directions(self):
        numbers = range(-3, 4)
        state = self.filled(INT64, numbers)
        keeps = {"start": int.__ge__, "after": int.__gt__, "before": int.__lt__, "through": int.__le__}
        for lower, upper, (low, high) in itertools.product(
                ("start", "after"), ("before", "through"), ((-2, 1), (0, 0))):
            bounds = Bounds(**{lower: low, upper: high})
            expected = [n for n in numbers if keeps[lower](n, low) and keeps[upper](n, high)]
            self.assertEqual(self.read(state, bounds), expected, bounds)
            self.assertEqual(self.read(state, bounds, reverse=True, limit=3), expected[::-1][:3], bounds)
        self.assertEqual((self.read(state, reverse=True, limit=1), self.read(state, limit=0)), ([3], []))
        with mock.patch("keelstate._ranges._LARGEST_PAGE", 2):  # the rest needs a scan
            self.assertEqual(self.read(state, Bounds(before=2), reverse=True, limit=4), [1, 0, -1, -2])
        state.remove_range("k", Bounds(after=-2, through=2))
        self.assertEqual(self.read(state), [-3, -2, 3])

    def test_prefixes(self):
        raw = self.filled(BYTES, [b"", b"\xfe", b"\xff", b"\xff\xff"])
        self.assertEqual(self.read(raw, Bounds(prefix=b"\xff"), reverse=True), [b"\xff\xff", b"\xff"])
        self.assertEqual([self.read(raw, b) for b in (Bounds(before=b""), Bounds(through=b""))], [[], [b""]])
        pairs = self.filled(tuple_of(STRING, INT64), [("a", -1), ("a", 2), ("ab", 0)])
        self.assertEqual(self.read(pairs, Bounds(prefix=("a",))), [("a", -1), ("a", 2)])
        pairs.remove_range("k", Bounds(prefix=("a",), start=("a", 0)))
        self.assertEqual(self.read(pairs, Bounds(prefix=())), [("a", -1), ("ab", 0)])

    def test_ends_of_a_list(self):
        log = self.space.list("l", INT64)
        log.update("k", range(10))
        self.assertEqual((log.first("k", 2), log.last("k", 2), log.last("k", 0)), ([0, 1], [8, 9], []))
        with mock.patch("keelstate._ranges._LARGEST_PAGE", 2):
            self.assertEqual(log.last("k", 5), [5, 6, 7, 8, 9])
        log.drop_first("k", 3)
        self.assertEqual(log.first("k", 1), [3])
        log.keep_last("k", 2)
        self.assertEqual(log.last("k", 1 << 40), [8, 9])

    def test_watermark(self):
        self.space.value("v", INT64, ttl=TTL(timedelta(hours=1), event_time=True))
        self.assertIsNone(self.space.watermark())
        self.space.advance_watermark(noon := datetime(2026, 1, 1, 12, tzinfo=UTC))
        self.assertEqual(self.space.watermark(), noon)

    def test_bad_input(self):
        state, log = self.filled(INT64, [1]), self.space.list("l", INT64)
        for text, call in (
            ("bounds: .*swap them", lambda: state.items("k", Bounds(start=2, before=1), reverse=True)),
            ("bounds: .*swap them", lambda: state.remove_range("k", Bounds(after=2, through=1))),
            ("no bound.*clear", lambda: state.remove_range("k", Bounds(before=None))),
            ("bounds: .*not both", lambda: Bounds(start=1, after=1)),
            ("bounds: .*keelstate.Bounds", lambda: state.remove_range("k", None)),
            ("prefix: ", lambda: state.items("k", Bounds(prefix=1))),
            ("cannot encode 'a'", lambda: state.items("k", Bounds(start="a"))),
            ("limit: ", lambda: state.items("k", limit=-1)),
            ("count: it is -1", lambda: log.first("k", -1)),
            ("count: .*0 to 100000", lambda: log.keep_last("k", 100_001)),
        ):
            with self.fails("invalid_argument", text, InvalidArgument):
                call()
        self.assertEqual(self.read(state), [1])
