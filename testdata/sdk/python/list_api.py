"""Prints the public API of the SDK, one fact on each line. A compatible change only adds lines.

With arguments, it prints the API of those modules instead. No fact may depend on the name of a private module.
"""

from __future__ import annotations

import dataclasses
import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from typing import Any

import postrider

# Only the SDK creates instances of these classes.
INTERNAL_CONSTRUCTORS = {"Context", "Operation", "Workflow"}


def function_facts(name: str, function: Any) -> Iterator[str]:
    if inspect.isfunction(function):
        yield f"{name} is async: {inspect.iscoroutinefunction(function)}"

    parameters = [p for p in inspect.signature(function).parameters.values() if p.name != "self"]
    named = [p for p in parameters if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD)]
    for count in range(sum(p.default is p.empty for p in named), len(named) + 1):
        yield f"{name} accepts {count} arguments"

    for position, p in enumerate(parameters):
        if p not in named:
            yield f"{name} is {p.kind.description}"
        if p.kind is p.POSITIONAL_OR_KEYWORD:
            yield f"{name} has {p.name} at position {position}"
        if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
            yield f"{name} has the keyword {p.name}"
        if p.default is not p.empty:
            yield f"{name} has the default {p.name}={p.default!r}"


def error_facts(name: str, cls: type) -> Iterator[str]:
    """An except clause also depends on what it does not catch."""
    for caught in (Exception, TimeoutError, *(getattr(postrider, export) for export in postrider.__all__)):
        if inspect.isclass(caught) and issubclass(caught, BaseException):
            yield f"{name} is caught as {caught.__name__}: {issubclass(cls, caught)}"

    for base in cls.__mro__:
        yield from (f"{name}.{field}" for field in inspect.get_annotations(base) if not field.startswith("_"))
    if cls is postrider.Failure:
        yield from function_facts(name, postrider.Failure.__init__)


def class_facts(name: str, cls: type) -> Iterator[str]:
    if issubclass(cls, BaseException):
        yield from error_facts(name, cls)
        return

    if name not in INTERNAL_CONSTRUCTORS:
        yield from function_facts(name, cls)
    if dataclasses.is_dataclass(cls):
        yield from (f"{name}.{field.name}" for field in dataclasses.fields(cls))

    for base in cls.__mro__:
        if base.__module__.startswith("postrider"):
            attributes = re.findall(r"\bself\.([a-z]\w*)(?=: | = |, self\.)", inspect.getsource(base))
            yield from (f"{name}.{attribute}" for attribute in attributes)

    for member, value in inspect.getmembers(cls):
        if not member.startswith("_") or member == "__await__":
            yield from facts(f"{name}.{member}", value)


def facts(name: str, value: Any) -> Iterator[str]:
    yield name
    if inspect.isclass(value):
        yield from class_facts(name, value)
    elif inspect.isfunction(value):
        yield from function_facts(name, value)


def tuple_facts() -> Iterator[str]:
    """Describes the items of Sim's lists. Tests unpack them and compare them with tuples, so they cannot grow."""
    app = postrider.App()
    has_starts = "topic" in inspect.signature(app.workflow).parameters
    options: dict[str, Any] = {"topic": "bell", "overlap": False} if has_starts else {}

    async def ring(ctx: postrider.Workflow) -> None:
        ctx.emit("rung")
        ctx.publish("lamp", "on")
        ctx.send("ring", ctx.run_name, "start")  # a second start becomes a dead letter
        await ctx.receive("never")

    app.workflow(**options)(ring)
    sim = postrider.Sim(app)
    sim.send("ring", "first", "start")
    items: list[Any] = [sim.commands[0], sim.dead_letters[0], sim.events[0], sim.messages[0]]

    if has_starts:
        sim.publish("bell", "once")
        sim.publish("bell", "twice")
        items.append(sim.skipped[0])
    return (f"Sim lists {type(item).__name__}{item._fields}" for item in items)


def package_facts() -> Iterator[str]:
    for export in [*postrider.__all__, "__version__"]:
        yield from facts(export, getattr(postrider, export))
    yield from tuple_facts()


def module_facts(paths: list[str]) -> Iterator[str]:
    for path in paths:
        module = importlib.import_module(path)
        for export in module.__all__:
            yield from facts(f"{path}.{export}", getattr(module, export))


if __name__ == "__main__":
    print(*(module_facts(sys.argv[1:]) if sys.argv[1:] else package_facts()), sep="\n")
