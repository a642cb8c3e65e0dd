"""Runs validators on values that they have seen before, so that they check again, but do not convert again.

A validator converts if it changes or refuses its own output, as one that turns euros into cents does.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, Callable

from . import _errors
from ._json import Object
from ._values import clone, difference

Build = Callable[[Object], Any]  # validates some fields, and returns an object that has them as attributes

_SAMPLES = (1, 50, 1000, 100_000)


def rebuild(build: Build, values: Object, path: str) -> Any:
    """Returns the record for fields that are already converted, or raises the error of a validator."""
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
    if _unstable(build, values, record) or _from_samples(build, values) is not None:
        return assign(record, {name: values[name] for name in changed})

    _errors.warn(f"{path}.{changed[0]}".lstrip("."), "is changed by a validator or __post_init__ when it is read back")
    return record


def assign(record: Any, values: Object) -> Any:
    for name, value in values.items():
        object.__setattr__(record, name, value)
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
