"""Prints what programs can rely on in the Python client, one fact per line."""

import ast
import importlib
import inspect
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import get_origin

import keelstate

# Programs get these from other calls, and never construct them.
HANDLES = {
    "Answer", "Batch", "Broadcast", "EventTimers", "FeedPage", "Fold", "Job", "Join", "JoinRecord",
    "JoinWrite", "Joiner", "Keyspace", "List", "Map", "Mirror", "Mutations", "OperatorList", "OwnedBatch",
    "Owner", "Pending", "ProcessingTimers", "Query", "ReadBatch", "Record", "Value",
}
PROTOCOLS = ("__enter__", "__exit__", "__iter__", "__next__", "__aenter__", "__aexit__", "__aiter__",
             "__anext__")


def call_facts(name: str, function: Callable[..., object]) -> Iterator[str]:
    """A new parameter with a default adds a fact; any other change removes one."""
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # inherited from a built-in type
        return
    yield f"{name} requires {[p.name for p in parameters if p.default is p.empty]}"
    for position, p in enumerate(parameters):
        if p.name.startswith("_"):
            continue
        place = "by keyword" if p.kind is p.KEYWORD_ONLY else f"at {position}"
        yield f"{name} takes {p.name} {place}"
        if p.default is None or isinstance(p.default, (str, bytes, int, float)):
            yield f"{name} has {p.name}={p.default!r}"


def is_awaited(function: Callable[..., object]) -> bool:
    """A plain function that returns a coroutine is called in the same way as an async one."""
    returns = inspect.get_annotations(function).get("return")
    return inspect.iscoroutinefunction(function) or get_origin(returns) is Coroutine


def facts(name: str, value: object) -> Iterator[str]:
    yield name
    if inspect.isfunction(value) or inspect.isclass(value) and value.__name__ not in HANDLES:
        yield from call_facts(name, value)
    if inspect.isfunction(value) and is_awaited(value):
        yield f"{name} is awaited"
    if not inspect.isclass(value):
        return
    for base in value.__mro__[1:]:
        if not base.__name__.startswith("_") and not base.__name__.endswith("Core"):
            yield f"{name} is a {base.__name__}"
    for field in inspect.get_annotations(value):
        if not field.startswith("_"):
            yield f"{name}.{field}"
    for member, child in inspect.getmembers(value):
        if (member in PROTOCOLS or not member.startswith("_")) and not hasattr(Exception, member):
            yield from facts(f"{name}.{member}", child)


def fixture_facts(source: Path) -> Iterator[str]:
    """Reads the plugin's source, because importing it needs pytest."""
    for node in ast.parse(source.read_text()).body:
        if isinstance(node, ast.FunctionDef) and any("fixture" in ast.dump(d) for d in node.decorator_list):
            yield f"pytest fixture {node.name}"


for exported in keelstate.__all__:
    print(*facts(exported, getattr(keelstate, exported)), sep="\n")
# The first release of the client has none of these files.
package = Path(keelstate.__file__).parent
for short in ("aio", "kafka", "testing"):
    if (package / f"{short}.py").exists():
        module = importlib.import_module(f"keelstate.{short}")
        for exported in module.__all__:
            print(*facts(f"{short}.{exported}", getattr(module, exported)), sep="\n")
if (package / "pytest_plugin.py").exists():
    print(*fixture_facts(package / "pytest_plugin.py"), sep="\n")
