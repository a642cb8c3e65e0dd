"""Finds a value that validators would normalize, as those of an app that was not strict did each time it was passed on.

A validator normalizes if it changes a value but accepts its own output, as a clamp or a sum does. One that converts, such
as euros to cents, changes its output again, and did not apply twice.
"""

import contextlib
from typing import Any

from .._base import json as _json, warnings as _warnings
from . import hints as _hints, validators as _validators, values as _values
from .rules import Rules


def find(hint: Any, value: Any, path: str) -> str | None:
    """Returns the path of the first part that would be normalized."""
    if _values.members(value) is not None:
        hint = type(value)

    if not _validators.is_plain(hint):
        with contextlib.suppress(Exception), _warnings.quiet():  # a validator that refuses the value has not changed it
            once = Rules.outside.read(hint, _json.encode(value), path, {})
            twice = Rules.outside.read(hint, _json.encode(once), path, {})
            if found := _settles(value, once, twice, path):
                return found

    return next(filter(None, (find(Any, part, path + step) for step, part in _parts(value).items())), None)


def _settles(value: Any, once: Any, twice: Any, path: str) -> str | None:
    """Returns the path of a part that the first validation has changed, and the second has not."""
    if not (change := _values.difference(value, once)) or change.endswith(("set and unset", "its time zone")):
        return None

    parts, first, second = map(_parts, (value, once, twice))
    if not parts or not parts.keys() == first.keys() == second.keys():
        return None if _values.difference(once, twice) else path

    steps = (step for step, part in parts.items() if not (type(part) is bool and _is_required(value, step[1:])))
    return next(filter(None, (_settles(parts[step], first[step], second[step], path + step) for step in steps)), None)


def _is_required(record: Any, name: str) -> bool:
    """A required flag is an input. Its validator converts, as in value == "ON", although its output stays the same."""
    kind: Any = type(record)
    if _json.is_model(kind):
        return name in kind.model_fields and kind.model_fields[name].is_required()
    return _hints.is_record(kind) and getattr(_hints.record_fields(kind).get(name), "required", False)


def _parts(value: Any) -> dict[str, Any]:
    """Returns the parts of a value by their steps in a path. A key is data, so a path has only its position."""
    if (names := _values.members(value)) is not None:
        fields = {name: getattr(value, name, None) for name in names} | _values.attributes(value)
        return {f".{name}": part for name, part in fields.items()}
    if isinstance(value, (dict, *_values.ARRAYS)):
        return {f"[{i}]": part for i, part in enumerate(value.values() if isinstance(value, dict) else value)}
    return {}
