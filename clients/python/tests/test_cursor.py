"""The text of a change feed's cursor."""

import base64
import random
import unittest
import zlib

from keelstate import Error
from keelstate._cursor import Cursor, Phase, Run, joined, parse_cursor
from support import golden

SEED = 20260


def random_cursor(rng):
    edges = sorted(rng.sample(range(32769), rng.randint(2, 8)))
    phases = [rng.choice(list(Phase)) for _ in edges]
    runs = joined(Run(lo, hi, phase, 0 if phase else rng.getrandbits(rng.randint(0, 64)))
                  for lo, hi, phase in zip(edges, edges[1:], phases))
    return Cursor(rng.randbytes(rng.randint(0, 20)), rng.getrandbits(64), rng.getrandbits(32), runs)


class Cursors(unittest.TestCase):
    def refusal(self, text):
        with self.assertRaises(Error, msg=text) as raised:
            parse_cursor(text)
        self.assertEqual(raised.exception.field, "cursor")
        return raised.exception.reason

    def test_the_text_is_that_of_the_go_client(self):
        text = golden("feed", "feed.txt")["cursor"]
        cursor = Cursor(b"c1", 2, 300, (
            Run(3, 5, Phase.FOLLOWING, 1 << 40), Run(5, 6, Phase.PARTIAL), Run(6, 200, Phase.UNREAD),
            Run(200, 256, Phase.OLDEST)))
        self.assertEqual((str(cursor), parse_cursor(f"\ufeff {text}\r\n")), (text, cursor))
        self.assertEqual(self.refusal("kf2" + text[3:]), "unsupported")
        for other in ("kf1_", "kf1_é", "xx1" + text[3:], text + "=", text + text, text.encode(), 7):
            self.assertEqual(self.refusal(other), "invalid_argument")

    def test_a_cursor_has_one_text_and_damage_is_refused(self):
        rng = random.Random(SEED)
        for _ in range(300):
            text = str(cursor := random_cursor(rng))
            self.assertEqual(parse_cursor(text), cursor)
            at = rng.randrange(4, len(text))
            other = rng.choice([c for c in "Az09-_+/=é\0" if c != text[at]])
            for damaged in text[:at], text[:at] + other + text[at + 1:], text[:at] + other + text[at:]:
                self.assertEqual(self.refusal(damaged), "invalid_argument")

    def test_any_bytes_with_a_checksum_are_refused_or_well_formed(self):
        rng, accepted = random.Random(SEED), 0
        for _ in range(1000):
            body = bytearray(base64.urlsafe_b64decode(str(random_cursor(rng))[4:] + "==")[:-4])
            at = rng.randrange(len(body))
            body[at:at + rng.randint(0, 2)] = rng.choices(b"\0\1\3\4\x7f\x80\xff", k=rng.randint(0, 2))
            body += zlib.crc32(body).to_bytes(4, "big")
            text = "kf1_" + base64.urlsafe_b64encode(body).decode().rstrip("=")
            try:
                cursor = parse_cursor(text)
            except Error as e:
                self.assertEqual((e.reason, e.field), ("invalid_argument", "cursor"))
                continue
            accepted += 1
            self.assertEqual(str(cursor), text)
            for run in cursor.runs:
                self.assertTrue(0 <= run.lo < run.hi <= 32768 and not (run.phase and run.sequence), run)
        self.assertIn(accepted, range(100, 900))
