import json
import random
import unittest
from pathlib import Path

from keelstate import BOOL, BYTES, FLOAT64, INT32, INT64, JSON, RAW_JSON, STRING, InvalidArgument, tuple_of
from keelstate._keygroups import key_hashes

VECTORS = json.loads((Path(__file__).parents[3] / "keygroup/testdata/vectors.json").read_bytes())
SCALARS = {c.type_name: c for c in (BOOL, BYTES, FLOAT64, INT32, INT64, RAW_JSON, STRING)}
PARSERS = {"string": str, "json": str, "int32": int, "int64": int, "float64": float, "bool": json.loads}


def codec_of(name):
    return SCALARS.get(name) or tuple_of(*map(codec_of, name.removeprefix("tuple(")[:-1].split(",")))


class Codecs(unittest.TestCase):
    def test_published_vectors(self):
        for vector in VECTORS["keys"] + VECTORS["values"]:
            codec, encoded = codec_of(vector["type"]), bytes.fromhex(vector["encoded_hex"])
            self.assertEqual(codec.encode(codec.decode(encoded)), encoded, vector)
            self.assertEqual(codec._encode_all([codec.decode(encoded)] * 2), [encoded] * 2, vector)
            if parse := PARSERS.get(vector["type"]):
                self.assertEqual(codec.encode(parse(vector["text"])), encoded, vector)

    def test_key_groups(self):
        for vector in VECTORS["keys"] * 2:  # the second time from the cache
            found = key_hashes(vector["type"])[bytes.fromhex(vector["encoded_hex"])]
            self.assertEqual((found, found % 128, found % 32768),
                             (vector["mix"], vector["group_m128"], vector["group_m32768"]), vector)

    def test_many_keys_hash_as_single_ones_do(self):
        rng = random.Random(1)
        ascii = [bytes(rng.choices(range(128), k=rng.randrange(65))) for _ in range(3000)]
        for name, keys in [
            ("string", ascii), ("string", [b""] * 20), ("string", [*ascii[:20], "é😀".encode()]),
            ("string", [*ascii[:20], b"x" * 99]), ("int64", [rng.randbytes(8) for _ in range(3000)]),
            *((v["type"], [bytes.fromhex(v["encoded_hex"])] * 20) for v in VECTORS["keys"]),
        ]:
            self.assertEqual(key_hashes(name).of_all(keys), [key_hashes(name)[key] for key in keys], name)

    def test_invalid_encodings(self):
        for vector in VECTORS["invalid_encodings"]:
            codec = JSON if vector["type"] == "json" else codec_of(vector["type"])
            with self.assertRaises(InvalidArgument, msg=vector):
                codec.decode(bytes.fromhex(vector["encoded_hex"]))

    def test_nothing_is_converted_silently(self):
        pair = tuple_of(STRING, STRING)
        for codec, value in [
            (INT32, 2**31), (INT64, -2**63 - 1), (INT64, True), (INT64, 1.0), (BOOL, 1), (BYTES, 3),
            (STRING, b"a"), (STRING, "\ud800"), (STRING, None), (FLOAT64, 2**53 + 1), (FLOAT64, 10**400),
            (JSON, [{1: 2}]), (JSON, float("nan")), (JSON, {1}), (pair, "ab"), (pair, ("a", "b", "c")),
        ]:
            with self.assertRaisesRegex(InvalidArgument, "cannot encode", msg=repr(value)):
                codec.encode(value)
            with self.assertRaisesRegex(InvalidArgument, "cannot encode", msg=repr(value)):
                codec._encode_all([value])
