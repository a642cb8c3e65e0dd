"""Prepares a value for another step or a tool: it adds type notes, and warns of what would still arrive changed."""

from __future__ import annotations

import collections
import contextlib
import itertools
from collections.abc import Mapping
from typing import Any, Callable

from .._base import json as _json, warnings as _warnings
from .._base.errors import Invalid
from . import hints as _hints, notes as _notes, pydantic as _pydantic, records as _records, values as _values
from .keys import TypedKeys
from .notes import Note
from .types import Reader

RESULT = Reader(annotated="check")

_REMEDIES = {
    "changes its length": "check its validators and serializers",
    "is not a field, and is computed again or lost": "make it a field or a property",
    "changes its value": "check its validators and serializers",
    "loses its time zone": "use zoneinfo.ZoneInfo",
    "loses its default_factory": "use a class such as int or list as the factory",
}
_CRASHES = (TypeError, AttributeError, KeyError)  # of a validator that cannot take its own output


def note_for(reader: Reader, hint: Any, value: Any, data: Any, path: str, owner: str) -> Note:
    """Returns the note that data, the JSON of value, needs. It raises Invalid if the value does not fit the hint."""
    if is_simple(hint, value):
        return {}

    plain = []
    with contextlib.suppress(Exception), _warnings.quiet():
        plain.append(reader.read(hint, data, path, {}))
        if _values.difference(value, plain[0]) is None and (not reader.state or value == plain[0]):
            return {}

    note = describe(value, data)
    with _warnings.quiet():
        noted = reader.read(hint, data, path, note)
        if reader.state and value != noted and not _values.difference(value, noted):  # it has a dict for an instance
            literal = {**note, "literal": True}
            with contextlib.suppress(Invalid):
                if _values.difference(noted, reader.read(hint, data, path, literal)):
                    return literal

    if report(value, noted, f"{owner}: {path}") and reader.state:
        again = _json.encode(noted, state=True)
        drift = _values.difference(noted, reader.read(hint, again, path, describe(noted, again))) or ""
        if drift.endswith("changes its value"):
            raise Invalid(path + drift.partition(" ")[0], "would change in every step; check its serializer")

    helps = not plain or _values.difference(noted, plain[0]) or _values.difference(plain[0], noted)
    return note if helps else {}


def is_simple(hint: Any, value: Any) -> bool:
    """Recognizes the common values that certainly read back unchanged. That is faster than trying it."""
    kind: Any = type(value)
    if kind in _json.SCALARS:
        return hint is kind or hint is Any or (kind is int and hint is float)
    if kind is list or kind is dict:
        if (hint is not Any and getattr(hint, "__origin__", hint) is not kind) or hasattr(hint, "__metadata__"):
            return False
        *keys, item = getattr(hint, "__args__", (Any,))
        if kind is dict and (keys not in ([], [str]) or set(map(type, value)) - {str}):
            return False
        items = value.values() if kind is dict else value
        if item is Any and _json.SCALARS.issuperset(map(type, items)):
            return True
        return all(map(is_simple, itertools.repeat(item), items))

    if hint is not kind or not hasattr(kind, "__dataclass_fields__") or _records.constructor(kind)[1]:
        return False
    fields, own = _hints.record_fields(kind), getattr(value, "__dict__", {})
    return own.keys() == fields.keys() and all([is_simple(fields[name].hint, own[name]) for name in own])


def argument(hint: Any, value: Any, data: Any, path: str, tool: str, validated: bool) -> Note:
    """Returns the note of a tool's argument. validated says that the caller's own values pass through the same validator."""
    note = note_for(RESULT if validated else Reader(), hint, value, data, path, tool)
    if not validated:
        return note
    with contextlib.suppress(Exception), _warnings.quiet():
        if not _values.difference(*(r.read(hint, data, path, note) for r in (RESULT, Reader()))):
            return note

    _warnings.warn(
        f"{tool}: {path}", "is not converted again, because the app's inputs or results have the same validator"
    )
    return {**note, "validated": True}


def result(hint: Any, value: Any, owner: str) -> tuple[Any, Note]:
    """Returns the JSON and the note of a result. The workflow reports a wrong type, because the function has acted."""
    data = _json.encode(value, path="result")
    with contextlib.suppress(Exception):
        return data, note_for(RESULT, hint, value, data, "result", owner)
    return data, describe(value, data)


def content(value: Any) -> _json.Object:
    """Returns the data and the types of an input that a test supplies."""
    data = _json.encode(value, path="data")
    return {"data": data, **_notes.field(describe(value, data))}


def report(sent: Any, got: Any, place: str, remedy: str | None = None) -> bool:
    """Warns of a change. It reports whether that affects a value, and not only its type."""
    if (change := _values.difference(sent, got)) is None:
        return False

    path, _, problem = change.partition(" ")
    _warnings.warn(place + path, f"{problem} on its way; {remedy or _REMEDIES.get(problem, 'declare its exact type')}")

    parts = [(f".{name}", getattr(sent, name, None), getattr(got, name, None)) for name in _values.members(sent) or ()]
    others = [report(a, b, place + name, remedy) for name, a, b in parts if type(got) is type(sent)]
    return problem == "changes its value" or any(others)


def warn_unsent(note: Note, place: str) -> None:
    """Warns if a value depends on its note, which cannot reach the receiver."""
    if '"converted":true' in _json.dumps(note):
        _warnings.warn(place, "changes if the receiver validates it with the same class; send plain values")


def describe(value: Any, data: Any, place: str | None = None, in_model: bool = False) -> Note:
    """Returns the complete note for data, the JSON of value. With a place, it warns of a record that would change."""
    kind: Any = type(value)
    if kind in _json.SCALARS:
        return {}

    def part(item: Any, encoded: Any) -> Note:
        return describe(item, encoded, place, in_model)

    if kind.__module__ != "builtins" and _notes.written.get(_notes.name(kind)) is not kind:
        _notes.written[_notes.name(kind)] = kind
    note: Note = {} if kind in (dict, list, TypedKeys) else {"type": _notes.name(kind)}
    if _values.members(value) is not None:
        note = _describe_record(value, data, place, in_model)
    elif isinstance(value, Mapping) and isinstance(data, dict):
        note.update(_describe_mapping(value, data, part))
    elif isinstance(value, _values.ARRAYS) and isinstance(data, list):
        is_sorted = isinstance(value, (set, frozenset)) and not in_model
        items = sorted(value, key=lambda item: _json.sorted_dumps(_json.encode(item))) if is_sorted else value
        note.update(_notes.join(enumerate(map(part, items, data)), uniform=True))
        if isinstance(value, collections.deque):
            note["maxlen"] = value.maxlen
    elif getattr(_values.zone(value), "key", None):
        note["zone"] = value.tzinfo.key
    elif place and _values.zone(value):
        report(value, value.replace(tzinfo=None), place)
    return note


def _describe_mapping(value: Mapping[Any, Any], data: Any, part: Callable[[Any, Any], Note]) -> Note:
    keys = dict(zip(data, value)) if len(data) == len(value) else {t: k for k in value if (t := str(k)) in data}
    note = _notes.join(((text, part(value[key], data[text])) for text, key in keys.items()), uniform=True)

    kinds = ((text, {"type": _notes.name(int)} if type(key) is int else part(key, text)) for text, key in keys.items())
    if key_notes := _notes.join(kinds, uniform=True):
        note["keys"] = key_notes
    if isinstance(factory := getattr(value, "default_factory", None), type):
        note["factory"] = _notes.name(factory)
    return note


def _describe_record(record: Any, data: Any, place: str | None, in_model: bool) -> Note:
    kind: Any = type(record)
    members, is_model = _values.members(record) or {}, _json.is_model(kind)
    note: Note = {"type": _notes.name(kind)}

    written = {_pydantic.ROOT: data} if _pydantic.is_root(kind) else data if type(data) is dict else {}
    if in_model and written is data and not written.keys() >= set(members.values()):
        with contextlib.suppress(TypeError, ValueError):  # Pydantic writes only the fields of the declared class
            whole = _pydantic.adapter(kind).dump_python(record, mode="json", by_alias=True)
            note["fields"] = {key: item for key, item in whole.items() if key not in written}
            written = {**written, **note["fields"]}

    fields = ((key, getattr(record, name, None)) for name, key in members.items() if key in written)
    note.update(_notes.join((key, describe(item, written[key], None, in_model or is_model)) for key, item in fields))
    if is_model and (unset := sorted(members.keys() - record.model_fields_set)):
        note["unset"] = unset

    with contextlib.suppress(TypeError):  # its annotations may name what only a type checker imports
        if is_simple(kind, record):
            return note

    with _warnings.quiet():
        back = _settle(record, note, lambda: Reader(in_model=in_model, untyped=True).read(kind, data, "", note))
        if place and back is not None and "at" in note and not getattr(kind, "__parameters__", ()):
            with contextlib.suppress(Exception):
                back = Reader().read(kind, data, "", note)  # as the receiver will
    if place and back is not None:
        report(record, back, place)
    return note


def _settle(record: Any, note: Note, read: Callable[[], Any]) -> Any:
    """Adds to a note what keeps the record's validators from changing it. It returns what read then gives, or None."""
    converts = True
    with contextlib.suppress(Exception):
        if _values.difference(record, back := read()) is None:
            return back
        again = read()
        converts = any(_differ(record, back, n) and not _differ(back, again, n) for n in _values.members(record) or ())

    note["converted"] = True
    try:
        back = read()
    except Exception as error:
        if not isinstance(error.__context__ if isinstance(error, Invalid) else error, _CRASHES):
            return None
        note["unchecked"] = True

    with contextlib.suppress(Exception):
        back = read()
        rebuilt = _values.attributes(back)
        for name, value in _values.attributes(record).items():
            is_recomputed = not converts and name in rebuilt and not _differ(back, read(), name)
            is_private = name.startswith("_") or _json.is_model(type(record))  # its text may be a secret
            travels = not is_private or (name in rebuilt and name.startswith("_") and type(value) in (int, float))
            if travels and _differ(record, back, name) and not is_recomputed:
                note.setdefault("attributes", {})[name] = _json.encode(value)
        return read() if "attributes" in note else back
    return None


def _differ(a: Any, b: Any, name: str) -> bool:
    return bool(_values.difference(getattr(a, name, None), getattr(b, name, None)))
