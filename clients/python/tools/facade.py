"""Writes keelstate/aio.py from keelstate/_blocking.py, and requires a docstring on all that is public.

A method that calls run(x) becomes a coroutine that awaits x, and each(x) becomes an asynchronous iterator.
"""

import argparse
import ast
import importlib
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[1] / "src/keelstate"

HEADER = '''# Code generated from _blocking.py by `make python-facade`. DO NOT EDIT.
"""The client for asyncio. Its classes do what those of the same name in keelstate do.

Methods that use the network are coroutines or asynchronous generators. Callbacks may be coroutine
functions. Codecs, errors and results are those of keelstate. A write whose task is cancelled has an
unknown outcome. An iterator continues after a cancelled wait for its next item.
"""

import asyncio
'''

OWNED_BATCH = '''

    def start(self) -> Coroutine[Any, Any, Pending]:
        """Send the batch as Batch.start does. If that is cancelled, no later position passes this one."""
        self._announce()
        return super().start()

    def commit(self) -> Coroutine[Any, Any, Result]:
        """Start the batch and wait for it. After a cancellation, call Owner.reload."""
        self._announce()
        return super().commit()'''

# What else differs for asyncio. Each pattern must match.
DIFFERENCES = {
    r'\A""".*?"""\n\n': HEADER,
    r"import Callable, Generator": "import AsyncGenerator, Callable, Coroutine",
    r"from typing import (Any, )?": "from typing import Any, ",
    r"from \._batch ": r"from ._asynciter import AsyncItems\n\g<0>",
    r"import Waiter, each, run": "import LoopWaiter",
    r"\bGenerator\[": "AsyncGenerator[",
    r"\beach\(": "AsyncItems(",
    r"class OwnedBatch\(.*?(?=\n\n\n)": r"\g<0>" + OWNED_BATCH,
    r"(class Client:.*?)Threads": r"\1Tasks",
    r"    `direct` [^\n]*\n": "",
    r", direct: bool = False": "",
    r"Waiter\(\), direct=direct": "LoopWaiter(), direct=True",
    r"(class Client:.*)def close(.*)self\._api\.close\(\)":
        r"\1async def close\2await asyncio.to_thread(self._api.close)",
    r"(class Client:.*)def __enter__(.*)def __exit__(.*)self\.close":
        r"\1async def __aenter__\2async def __aexit__\3await self.close",
}

Edit = tuple[int, int, int, str]  # line, column, bytes to remove, text to insert


def awaits(method: ast.FunctionDef) -> Iterator[Edit]:
    """Turn each run(x) into await x."""
    for parent in ast.walk(method):
        for call in ast.iter_child_nodes(parent):
            if not isinstance(call, ast.Call) or ast.unparse(call.func) != "run":
                continue
            if isinstance(parent, (ast.Attribute, ast.Subscript)) or call.args[0].lineno != call.lineno:
                yield call.lineno, call.col_offset, len("run("), "(await "
            else:
                assert call.end_lineno and call.end_col_offset
                yield call.lineno, call.col_offset, len("run("), "await "
                yield call.end_lineno, call.end_col_offset - 1, 1, ""


def coroutines(classes: list[ast.ClassDef]) -> Iterator[Edit]:
    """Make a coroutine of each method that waits."""
    for method in (member for owner in classes for member in owner.body):
        if isinstance(method, ast.FunctionDef) and (edits := list(awaits(method))):
            yield from edits
            yield method.lineno, method.col_offset, 0, "async "
            for line in range(method.lineno + 1, method.body[0].lineno):
                yield line, 0, 0, " " * len("async ")


def generate(blocking: str) -> str:
    """Return the text of aio.py."""
    classes = [node for node in ast.parse(blocking).body if isinstance(node, ast.ClassDef)]
    lines = [bytearray(line) for line in blocking.encode().split(b"\n")]
    for line, column, length, new in sorted(coroutines(classes), reverse=True):
        lines[line - 1][column:column + length] = new.encode()
    text = b"\n".join(lines).decode()
    for pattern, new in DIFFERENCES.items():
        text, count = re.subn(pattern, new, text, flags=re.DOTALL)
        if not count:
            sys.exit(f"nothing in _blocking.py matches {pattern}; adapt DIFFERENCES in {__file__}")
    names = textwrap.fill(" ".join(f'"{c.name}",' for c in classes if not c.name.startswith("_")), 100)
    return text.replace("\n\n\n", f"\n\n__all__ = [\n{textwrap.indent(names, '    ')}\n]\n\n\n", 1)


def undocumented(module_name: str) -> Iterator[str]:
    """Yield the exported classes and functions, and their public methods, that have no docstring."""
    module = importlib.import_module(module_name)
    for name in module.__all__:
        value = getattr(module, name)
        if callable(value) and not value.__doc__:
            yield f"{module_name}.{name}"
        for member, child in inspect.getmembers(value) if inspect.isclass(value) else ():
            if inspect.isroutine(child) or isinstance(child, property):
                if not member.startswith("_") and not child.__doc__:
                    yield f"{module_name}.{name}.{member}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if aio.py is stale")
    target, text = PACKAGE / "aio.py", generate((PACKAGE / "_blocking.py").read_text("utf-8"))
    if not parser.parse_args().check:
        target.write_text(text, "utf-8")
    elif target.read_text("utf-8") != text:
        sys.exit(f"{target} is stale; edit _blocking.py, and run make python-facade")
    sys.path.insert(0, str(PACKAGE.parent))
    modules = "keelstate", "keelstate.aio", "keelstate.kafka", "keelstate.testing"
    if missing := [name for module in modules for name in undocumented(module)]:
        sys.exit("these need a docstring: " + ", ".join(missing))


if __name__ == "__main__":
    main()
