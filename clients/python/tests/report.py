"""Usage: report.py MODULE... Runs tests and prints a JSON object of their names and failures."""

import json
import sys
import unittest


class Result(unittest.TestResult):
    outcomes = {}

    def addSuccess(self, test):
        self.outcomes[test.id()] = ""


if __name__ == "__main__":
    result = Result()
    unittest.defaultTestLoader.loadTestsFromNames(sys.argv[1:]).run(result)
    for test, problem in result.errors + result.failures + result.skipped:
        result.outcomes[test.id()] = problem or "skipped"
    print(json.dumps(result.outcomes))
