"""Prints the public API of the SDK, one fact on each line. A compatible change only adds lines."""

from __future__ import annotations

import dataclasses
import inspect
import re
from collections.abc import Iterator
from typing import Any

import postrider

# Only the SDK creates instances of these classes.
INTERNAL_CONSTRUCTORS = {"Context", "Operation", "Workflow"}


def function_facts(name: str, function: Any) -> Iterator[str]:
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


def class_facts(name: str, cls: type) -> Iterator[str]:
    if issubclass(cls, BaseException):  # an except clause also depends on what it does not catch
        for caught in (Exception, postrider.Failure, postrider.Timeout, postrider.Cancelled):
            yield f"{name} is caught as {caught.__name__}: {issubclass(cls, caught)}"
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
    for name in ("Command", "DeadLetter", "Event", "Message"):
        yield f"Sim lists {name}{getattr(inspect.getmodule(postrider.Sim), name)._fields}"


if __name__ == "__main__":
    for export in [*postrider.__all__, "__version__"]:
        print(*facts(export, getattr(postrider, export)), sep="\n")
    print(*tuple_facts(), sep="\n")
