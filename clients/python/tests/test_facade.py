"""The check that keeps the two facades alike and documented."""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from support import ROOT


class Facade(unittest.TestCase):
    def test_a_new_method_needs_generating_and_a_docstring(self) -> None:
        copy = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in ("src", "tools"):
            shutil.copytree(ROOT / "clients/python" / folder, copy / folder)
        with open(copy / "src/keelstate/_blocking.py", "a") as source:
            source.write("\n    def new(self) -> int:\n        return run(self._new()).count\n")
        for flags, complaint in (["--check"], "is stale"), ([], "docstring: .*keelstate.aio.Client.new"):
            done = subprocess.run([sys.executable, copy / "tools/facade.py", *flags],
                                  stderr=subprocess.PIPE, text=True)
            self.assertEqual(done.returncode, 1)
            self.assertRegex(done.stderr, complaint)
        self.assertIn("async def new(self) -> int:\n        return (await self._new()).count\n",
                      (copy / "src/keelstate/aio.py").read_text())
