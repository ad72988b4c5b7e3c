"""The labels of the metrics. The test of the wheel has the others, because they need OpenTelemetry."""

import re
import unittest

from keelstate._metrics import REASONS
from support import ROOT


class Reasons(unittest.TestCase):
    def test_the_labels_are_the_documented_reasons(self) -> None:
        self.assertCountEqual(REASONS, re.findall(r"\n\| `(\w+)`", (ROOT / "docs/errors.md").read_text()))
