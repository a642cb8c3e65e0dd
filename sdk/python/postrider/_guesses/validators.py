"""Runs validators on values that they have seen before, so that they check again, but do not convert again.

A validator converts if it changes or refuses its own output, as one that turns euros into cents does. One that
normalizes a field, or derives it from others, applies again, because the app may have changed the value since.
"""

from __future__ import annotations

import contextlib
import datetime
import enum
import functools
import inspect
import itertools
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, Callable

from .._base import json as _json, warnings as _warnings
from .._base.json import Object
from .._values.values import assign, clone, difference

Build = Callable[[Object], Any]  # validates some fields, and returns an object that has them as attributes

ADVICE = "with App(strict=True), validators convert only data from outside the app"

_SAMPLES = (1, 50, 1000, 100_000)
_MAX_WORDS = 50


def rebuild(build: Build, values: Object, path: str, resets: bool = False) -> Any:
    """Returns the record for fields that are already converted, or raises the error of a validator.

    With resets, a validator may also replace a field with a constant.
    """
    try:
        record = build(clone(values))
    except Exception:
        # A limit for the original unit may refuse the converted value.
        if (record := _from_samples(build, values)) is None:
            raise
        return assign(record, values)

    changed = _changed(values, record)
    if not changed:
        return record

    output = _output(values, record)
    varying = _changed(output, build(clone(values)))  # such as a time
    converts = set(_unstable(build, values, record)) - set(varying) or _from_samples(build, values) is not None
    for name in changed:
        if converts or name in varying:
            assign(record, {name: values[name]})
        elif (
            resets
            or values[name] is None
            or _normalizes(build, output, name, record)
            or _derives(build, {**output, name: values[name]}, name, record)
        ):
            _warnings.warn(
                f"{path}.{name}".lstrip("."),
                f"is changed by a validator or __post_init__ when it is read back; {ADVICE}",
            )
        else:  # it takes its own output for an unknown input, as in value == "ON"
            assign(record, {name: values[name]})
    return record


def _changed(values: Object, record: Any) -> list[str]:
    return [name for name, value in values.items() if difference(value, getattr(record, name, value))]


def _output(values: Object, record: Any) -> Object:
    return {name: getattr(record, name, value) for name, value in values.items()}


def _unstable(build: Build, values: Object, record: Any) -> list[str]:
    """Returns the fields that change again in a second validation. record is the result of the first."""
    try:
        return _changed(_output(values, record), build(clone(_output(values, record))))
    except Exception:
        return _changed(values, record)


def _normalizes(build: Build, output: Object, name: str, record: Any) -> bool:
    """Reports whether a validator also leaves other values of a field alone, as strip and min do."""
    for similar in _neighbors(output[name], record):
        with contextlib.suppress(Exception):
            if not difference(similar, getattr(build(clone({**output, name: similar})), name)):
                return True
    return False


def _derives(build: Build, values: Object, name: str, record: Any) -> bool:
    """Reports whether a field depends on another."""
    for other in values.keys() - {name}:
        for similar in _neighbors(values[other], record):
            try:
                if difference(getattr(record, name), getattr(build(clone({**values, other: similar})), name)):
                    return True
            except Exception:  # no sample item is known for an empty container, so its sum cannot be ruled out
                if values[other] in ([], {}) and _sees_all_fields(type(record)):
                    return True
    return False


def _neighbors(value: Any, record: Any) -> Iterator[Any]:
    """Yields other values for a field of a record."""
    if type(value) is str:
        yield from itertools.islice((word for word in _words(type(record)) if word != value), _MAX_WORDS)
    if isinstance(value, (list, tuple, dict, set)) and type(value).__module__ == "builtins":
        yield type(value)() if value else type(value)({"a": 1})
    for step in (1, -1, 10**9, -(10**9)):
        if difference(value, moved := clone(value, functools.partial(_move, step))):
            yield moved


def _words(kind: type) -> Iterator[str]:
    """Yields the texts that the methods of a class mention, such as its allowed modes."""
    classes = [base for base in kind.__mro__ if not base.__module__.startswith(("pydantic", "builtins"))]
    for method in (getattr(member, "__func__", member) for base in classes for member in vars(base).values()):
        if inspect.isfunction(method) and not method.__code__.co_filename.startswith("<"):
            named = [method.__globals__.get(name, vars(kind).get(name)) for name in method.__code__.co_names]
            for constant in (*method.__code__.co_consts, *named):
                items = constant if isinstance(constant, (tuple, list, set, frozenset, dict)) else [constant]
                yield from sorted(item for item in items if type(item) is str)


def _move(step: int, value: Any) -> Any:
    if type(value) is str:
        return value + "1" if step > 0 else value[:-1]
    if type(value) in (int, float, Decimal):
        return value + step
    if isinstance(value, datetime.date) and 1 < value.year < 9999:
        return value + datetime.timedelta(days=1)
    if isinstance(value, enum.Enum):
        return next((other for other in list(type(value))[:: step // abs(step)] if other is not value), value)
    return not value if type(value) is bool else value


def _from_samples(build: Build, values: Object) -> Any:
    """Returns a record with sample numbers in the fields that are converted, or None. The other fields must be valid."""
    for sample in _samples(values):
        with contextlib.suppress(Exception):
            record = build(clone(sample))
            varying = _changed(_output(sample, record), build(clone(sample)))  # such as a time
            if converted := set(_unstable(build, sample, record)) - set(varying):
                return build(clone({**values, **{name: sample[name] for name in converted}}))
    return None


def _samples(values: Object) -> Iterator[Object]:
    for size in _SAMPLES:

        def resize(value: Any, size: int = size) -> Any:  # keeps the sign, so a check for that still applies
            is_number = type(value) in (int, float, Decimal) and value != 0
            return type(value)(size if value > 0 else -size) if is_number else value

        resized = clone(values, resize)
        numeric = [name for name in values if difference(values[name], resized[name])]
        yield from ({**values, name: resized[name]} for name in numeric)
        if len(numeric) > 1:
            yield resized


def _sees_all_fields(kind: Any) -> bool:
    """Reports whether a record with validators may have one that gets the whole instance."""
    if not _json.is_model(kind) or kind.__pydantic_post_init__:
        return True
    return any(v.info.mode != "before" for v in kind.__pydantic_decorators__.model_validators.values())
