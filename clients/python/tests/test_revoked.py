"""The parser of revoked.txt, against the golden file and against keelctl."""

import os
import random
import subprocess
import tempfile
import unittest
from pathlib import Path

from keelstate._revoked import parse_revoked
from support import ROOT, keelctl

GOLDEN = (ROOT / "internal/net/certs/testdata/golden/v1/revoked.txt").read_bytes()
LINES = [
    b"name", b'name ""', b'name "', b"name a b", b"name\ta", b'name "a\tb\tc"', b"name `a`", b"name a\x1c",
    b"name \xff", b'name "\xe2\x82"', "name é\u2003".encode(), "name a\u200b".encode(), b"Name a", b"# \xff",
    rb'name "\xc3\251\u00e9\U0001F600\a\"\\"', rb'name "\'"', rb'name "\400"', rb'name "\ud800"',
    rb'name "\U00110000"', rb'name "a\"', b'name "a"b"', b"name a\rname b", b"serial 0x1F", b"serial 1_0",
    b"serial :", b"serial 0:aB", b"serial " + b"f" * 64, b"serial " + b"0" * 65, "serial ١".encode(),
]


class RevokedList(unittest.TestCase):
    def test_the_golden_file(self) -> None:
        for data in GOLDEN, b"\xef\xbb\xbf" + GOLDEN.replace(b"\n", b" \r\n\r\n"), GOLDEN.strip():
            self.assertEqual(parse_revoked(data), {b"ann", b"Billing Service", 0x0A1B2C, 0xFF10})

    def test_damage_is_explained(self) -> None:
        chance = random.Random(1)
        for _ in range(2000):
            data = bytearray(GOLDEN + chance.choice(LINES))
            data[chance.randrange(len(data))] = chance.randrange(256)
            try:
                parse_revoked(bytes(data))
            except ValueError as e:
                self.assertRegex(str(e), r"^line \d+: |^it has format version")
                self.assertTrue(str(e).isprintable())

    def test_keelctl_reads_the_same(self) -> None:
        file = Path(self.enterContext(tempfile.TemporaryDirectory()), "revoked.txt")
        keelctl("certs", "init", "--certs-dir", file.parent)
        revoke = [os.environ["KEELCTL"], "certs", "revoke", "--certs-dir", str(file.parent)]
        files = [b"keelstate-revoked 1\nname first\n" + line for line in LINES]
        for data in [b"", b"name a", b"keelstate-revoked 2", *files]:
            file.write_bytes(data)
            try:
                entry, valid = min(parse_revoked(data) - {b"first"}, default=b"first"), True
            except ValueError:
                entry, valid = b"first", False
            what = f"--serial={entry:x}" if isinstance(entry, int) else entry
            done = subprocess.run([*revoke, what], capture_output=True)
            # keelctl leaves the file alone if that has the entry.
            self.assertEqual((done.returncode == 0, file.read_bytes()), (valid, data), (data, done.stderr))
