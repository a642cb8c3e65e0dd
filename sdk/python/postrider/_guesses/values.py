"""How an app that is not strict writes its values. It reads each one back, to recognize those that are converted."""

from __future__ import annotations

import contextlib
from collections.abc import Container, Sequence
from typing import Any, Callable

from .._base import json as _json, warnings as _warnings
from .._base.errors import Invalid
from .._base.json import Object
from .._values import hints as _hints, notes as _notes, pydantic as _pydantic, values as _values
from .._values.notes import Note
from .._values.rules import Rules
from .._values.transfer import Describer, is_simple, report
from .._values.types import Reader
from .validators import ADVICE, rebuild

_READER = Reader(guess=rebuild)
_RESULT = _READER._replace(annotated="check")

# A validator that cannot take its own output raises one of these.
_CRASHES = (TypeError, AttributeError, KeyError)


class GuessingRules(Rules):
    reader = outside = _READER
    _validators: Sequence[Any] = ()  # the validators of Annotated through which the agents get their values

    def learn(self, sources: list[Any]) -> None:
        self._validators = [item for item in _hints.reachable(sources) if _pydantic.is_validator(item)]

    def admit(self, input: Object, agents: Container[str]) -> Object:
        return input

    def describe(self, value: Any, data: Any) -> Note:
        return _describe(value, data)

    def command(self, value: Any, data: Any, place: str, own: bool) -> Note:
        note = _describe(value, data, place)
        return {**note, "validated": True} if self._validators and own else note

    def unsent(self, value: Any, data: Any, place: str) -> None:
        if _notes.has(_describe(value, data), "converted"):
            _warnings.warn(place, "changes if the receiver validates it with the same class; send plain values")

    def argument(self, hint: Any, value: Any, data: Any, path: str, tool: str) -> tuple[Any, Note]:
        if not (self._validators and any(item in self._validators for item in _hints.reachable([hint]))):
            return data, _note_for(_READER, hint, value, data, path, tool)

        note = _note_for(_RESULT, hint, value, data, path, tool)
        with contextlib.suppress(Exception), _warnings.quiet():
            if not _values.difference(*(r.read(hint, data, path, note) for r in (_RESULT, _READER))):
                return data, note

        problem = "is not converted again, because the app's inputs or results have the same validator"
        _warnings.warn(f"{tool}: {path}", f"{problem}; {ADVICE}")
        return data, {**note, "validated": True}

    def invalid_arguments(self, arguments: Any, data: Any) -> Note:
        return {}

    def result(self, hint: Any, value: Any, owner: str) -> tuple[Any, Note]:
        data = _json.encode(value, path="result")
        with contextlib.suppress(Exception):
            return data, _note_for(_RESULT, hint, value, data, "result", owner)
        return data, _describe(value, data)

    def resolution(self, hint: Any, value: Any, tool: str) -> tuple[Any, Note]:
        return self.result(hint, value, tool)

    def field(self, reader: Reader, hint: Any, value: Any, data: Any, path: str, agent: str) -> tuple[Any, Note]:
        return data, _note_for(reader, hint, value, data, path, agent)


def _note_for(reader: Reader, hint: Any, value: Any, data: Any, path: str, owner: str) -> Note:
    """Returns the note that data, the JSON of value, needs. It raises Invalid if the value does not fit the hint."""
    if is_simple(hint, value):
        return {}

    plain = []
    with contextlib.suppress(Exception), _warnings.quiet():
        plain.append(reader.read(hint, data, path, {}))
        if _values.difference(value, plain[0]) is None and (not reader.state or value == plain[0]):
            return {}

    note = _describe(value, data)
    with _warnings.quiet():
        noted = reader.read(hint, data, path, note)
        if reader.state and value != noted and not _values.difference(value, noted):  # it has a dict for an instance
            literal = {**note, "literal": True}
            with contextlib.suppress(Invalid):
                if _values.difference(noted, reader.read(hint, data, path, literal)):
                    return literal

    if report(value, noted, f"{owner}: {path}", ADVICE) and reader.state:
        again = _json.encode(noted, state=True)
        drift = _values.difference(noted, reader.read(hint, again, path, _describe(noted, again))) or ""
        if drift.endswith("changes its value"):
            raise Invalid(
                path + drift.partition(" ")[0],
                "would change in every step; check its serializer, or use App(strict=True)",
            )

    helps = not plain or _values.difference(noted, plain[0]) or _values.difference(plain[0], noted)
    return note if helps else {}


class _Probe(Describer):
    def finish(self, record: Any, data: Any, written: Object, note: Note, place: str | None, in_model: bool) -> None:
        kind: Any = type(record)
        with contextlib.suppress(TypeError):  # its annotations may name what only a type checker imports
            if is_simple(kind, record):
                return

        with _warnings.quiet():
            back = _settle(
                record, note, lambda: _READER._replace(in_model=in_model, untyped=True).read(kind, data, "", note)
            )
            if place and back is not None and "at" in note and not getattr(kind, "__parameters__", ()):
                with contextlib.suppress(Exception):
                    back = _READER.read(kind, data, "", note)  # as the receiver will
        if place and back is not None:
            report(record, back, place, ADVICE)


_describe = _Probe().describe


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
