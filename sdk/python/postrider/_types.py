"""Validates JSON against type annotations, and describes annotations as JSON Schema."""

from __future__ import annotations

import base64
import collections.abc as abc
import contextlib
import dataclasses
import datetime
import decimal
import enum
import functools
import inspect
import re
import types
import typing
import uuid
from typing import Any, Callable, Literal, NamedTuple, Union

from . import _json
from ._json import Object


class Invalid(ValueError):
    """A value does not have its declared type. The message names the field, and never quotes the value."""

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(f"{path}: {problem}")
        self.path = path


class Field(NamedTuple):
    hint: Any
    required: bool


def _parse_time(kind: Any, text: str) -> Any:
    """Parses RFC 3339. Before Python 3.11, fromisoformat refuses a Z and most fractions of a second."""
    text = re.sub(r"\.(\d+)", lambda digits: "." + digits[1][:6].ljust(6, "0"), text)
    return kind.fromisoformat(re.sub("[Zz]$", "+00:00", text))


def _parse_decimal(text: str) -> decimal.Decimal:
    number = decimal.Decimal(text)
    if not number.is_finite():
        raise ValueError(text)
    return number


# The types that JSON holds as strings: the format's name, and its parser.
_FORMATS: dict[Any, tuple[str, Callable[[str], Any]]] = {
    datetime.datetime: ("date-time", functools.partial(_parse_time, datetime.datetime)),
    datetime.time: ("time", functools.partial(_parse_time, datetime.time)),
    datetime.date: ("date", datetime.date.fromisoformat),
    decimal.Decimal: ("decimal", _parse_decimal),
    uuid.UUID: ("uuid", uuid.UUID),
    bytes: ("base64", functools.partial(base64.b64decode, validate=True)),
}
_JSON_TYPES: dict[Any, str] = {
    type(None): "null",
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
}
_COLLECTIONS: dict[Any, Any] = {
    list: list,
    abc.Sequence: list,
    abc.Iterable: list,
    tuple: tuple,
    set: set,
    abc.Set: set,
    frozenset: frozenset,
}
_MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)
_UNIONS = (Union, getattr(types, "UnionType", Union))


def decode(hint: Any, value: Any, path: str, *, state: bool = False) -> Any:
    """Converts JSON to the type hint, or raises Invalid. The result shares nothing with value.

    Fields that a dataclass does not declare are ignored, because devices add their own. Within a state they are kept.
    """
    if hint is Any or hint is object:
        return _json.copy(value)
    if type(hint) is type and _is_plain_dataclass(hint):  # most states and inputs, so they come first
        return _decode_record(hint, _expect(dict, value, path), path, state)
    if hint in (str, int, bool, float, type(None)):
        return value if type(value) is hint else _decode_scalar(hint, value, path)

    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin in _UNIONS:
        return _decode_union(arguments, value, path, state)
    if origin in _COLLECTIONS:
        return _decode_array(origin, arguments, _expect(list, value, path), path, state)
    if origin in _MAPPINGS:
        key_hint, item_hint = arguments or (str, Any)
        return {
            _decode_key(key_hint, key, path): decode(item_hint, item, f"{path}.{key}", state=state)
            for key, item in _expect(dict, value, path).items()
        }

    if (choices := _choices(hint)) is not None:
        for choice in choices:
            if _json.encode(choice) == value and isinstance(_json.encode(choice), bool) == isinstance(value, bool):
                return choice
        raise Invalid(path, "must be one of " + ", ".join(_json.dumps(_json.encode(c)) for c in choices))
    if origin in _FORMATS:
        return _decode_format(origin, value, path)
    if _json.is_model(origin):
        with _validator(path):
            return origin.model_validate_json(_json.utf8(_json.dumps(value)))
    if _is_record(origin):
        return _decode_record(origin, _expect(dict, value, path), path, state)
    return decode(_underlying(hint), value, path, state=state)


def schema(hint: Any, definitions: Object, enclosing: tuple[Any, ...] = ()) -> Object:
    """Describes what decode accepts, and adds what it refers to to definitions. An unsupported type is a TypeError."""
    if hint is Any or hint is object or hint in enclosing:
        return {}
    if hint in (str, int, bool, float, type(None)):
        return {"type": _JSON_TYPES[hint]}

    def part(inner: Any) -> Object:
        return schema(inner, definitions, (*enclosing, hint))

    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin in _UNIONS:
        return {"anyOf": [part(a) for a in arguments]}
    if origin in _COLLECTIONS:
        items = [part(a) for a in arguments if a is not ...] or [{}]
        return {"type": "array", "items": items[0] if len(items) == 1 else {"anyOf": items}}
    if origin in _MAPPINGS:
        return {"type": "object", "additionalProperties": part(arguments[1]) if arguments else {}}

    if (choices := _choices(hint)) is not None:
        return {"enum": [_json.encode(c) for c in choices]}
    if origin in _FORMATS:
        return {"type": "string", "format": _FORMATS[origin][0]}
    if _json.is_model(origin):
        described: Object = origin.model_json_schema()
        definitions.update(described.pop("$defs", {}))
        return described
    if _is_record(origin):
        return object_schema(record_fields(origin), part)
    return part(_underlying(hint))


def object_schema(fields: dict[str, Field], describe: Callable[[Any], Object]) -> Object:
    return {
        "type": "object",
        "properties": {name: describe(field.hint) for name, field in fields.items()},
        "required": [name for name, field in fields.items() if field.required],
    }


def resolve(target: Any) -> Object:
    """Resolves the annotations of a function or a class."""
    try:
        return typing.get_type_hints(target)
    except (NameError, TypeError) as error:
        advice = "; before Python 3.10, write Optional[X] or Union[X, Y]" if "for |" in str(error) else ""
        raise TypeError(f"cannot resolve the annotations of {target.__qualname__}: {error}{advice}") from None


def parameters(function: Callable[..., Any]) -> dict[str, Field]:
    hints = resolve(function)
    return {
        name: _field(hints.get(name, Any), parameter.default, parameter.default is parameter.empty)
        for name, parameter in inspect.signature(function).parameters.items()
    }


def result_hint(function: Callable[..., Any]) -> Any:
    """Returns the type of a function's result. None counts as any type, because an operator may resolve a call with any."""
    if not (inspect.isfunction(function) or inspect.ismethod(function)) or "return" not in function.__annotations__:
        return Any
    hint = resolve(function)["return"]
    return Any if hint is type(None) else hint


@functools.lru_cache(maxsize=1024)
def record_fields(kind: Any) -> dict[str, Field]:
    """Returns the fields of a dataclass or a TypedDict."""
    hints = resolve(kind)
    if not dataclasses.is_dataclass(kind):
        return {name: Field(hint, name in kind.__required_keys__) for name, hint in hints.items()}

    missing = dataclasses.MISSING
    return {
        f.name: _field(hints[f.name], f.default, f.init and f.default is missing and f.default_factory is missing)
        for f in dataclasses.fields(kind)
    }


def decode_fields(fields: dict[str, Field], value: Object, prefix: str, *, state: bool = False) -> Object:
    decoded = {}
    for name, (hint, required) in fields.items():
        if name in value:
            item = value[name]
            is_valid = type(item) is hint and hint in _json.SCALARS
            decoded[name] = item if is_valid else decode(hint, item, prefix + name, state=state)
        elif required:
            raise Invalid(prefix + name, "is missing")
    return decoded


def _field(hint: Any, default: Any, required: bool) -> Field:
    return Field(typing.Optional[hint] if default is None and hint is not Any else hint, required)


def _is_record(kind: Any) -> bool:
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__"))


@functools.lru_cache(maxsize=1024)
def _is_plain_dataclass(kind: Any) -> bool:
    return dataclasses.is_dataclass(kind) and not _json.is_model(kind)


@functools.lru_cache(maxsize=1024)
def _computed_fields(kind: Any) -> list[str]:
    """Returns the fields of a dataclass that its constructor does not take."""
    return [field.name for field in dataclasses.fields(kind) if not field.init]


def _choices(hint: Any) -> list[Any] | None:
    if typing.get_origin(hint) is Literal:
        return list(typing.get_args(hint))
    return list(hint) if isinstance(hint, enum.EnumMeta) else None


def _underlying(hint: Any) -> Any:
    """Unwraps a NewType, a type alias or a type variable."""
    if isinstance(hint, typing.TypeVar):
        return Any
    for attribute in ("__supertype__", "__value__"):
        if hasattr(hint, attribute):
            return getattr(hint, attribute)
    raise TypeError(f"the type {hint!r} cannot be read from JSON; use a dataclass, a TypedDict or a Pydantic 2 model")


def _expect(kind: Any, value: Any, path: str) -> Any:
    if type(value) is not kind:
        raise Invalid(path, f"expected {_JSON_TYPES[kind]}, got {_JSON_TYPES[type(value)]}")
    return value


def _decode_scalar(kind: Any, value: Any, path: str) -> Any:
    if kind is float and type(value) is int:
        return value  # as a float, 17 would be written back as 17.0
    if kind is int and type(value) is float and value.is_integer():
        return int(value)
    return _expect(kind, value, path)


def _decode_format(kind: Any, value: Any, path: str) -> Any:
    name, parse = _FORMATS[kind]
    if kind is decimal.Decimal and type(value) in (int, float):
        value = repr(value)
    text = _expect(str, value, path)
    try:
        return parse(text)
    except (ValueError, ArithmeticError):
        raise Invalid(path, f"is not a valid {name}") from None


def _decode_key(hint: Any, key: str, path: str) -> Any:
    try:
        return decode(hint, key, f"{path}.{key}")
    except Invalid:
        if not re.fullmatch(r"-?[0-9]{1,100}", key):
            raise
        return decode(hint, int(key), f"{path}.{key}")


def _decode_union(alternatives: tuple[Any, ...], value: Any, path: str, state: bool) -> Any:
    if type(value) in alternatives:
        return _json.copy(value)

    errors = []
    for hint in alternatives:
        try:
            return decode(hint, value, path, state=state)
        except Invalid as error:
            if hint is not type(None):
                errors.append(error)
    raise max(errors, key=lambda error: len(error.path))  # the alternative that got furthest


def _decode_array(origin: Any, arguments: tuple[Any, ...], items: list[Any], path: str, state: bool) -> Any:
    hints = [arguments[0] if arguments else Any] * len(items)
    if origin is tuple and arguments and ... not in arguments:
        if len(arguments) != len(items):
            raise Invalid(path, f"expected {len(arguments)} items, got {len(items)}")
        hints = list(arguments)

    decoded = [decode(hints[i], item, f"{path}[{i}]", state=state) for i, item in enumerate(items)]
    with _validator(path):  # an item of a set may be unhashable
        return _COLLECTIONS[origin](decoded)


def _decode_record(kind: Any, value: Object, path: str, state: bool) -> Any:
    fields = record_fields(kind)
    decoded = decode_fields(fields, value, path + ".", state=state)
    unknown = {name: value[name] for name in value if name not in fields} if state and len(value) > len(decoded) else {}
    if not _is_plain_dataclass(kind):
        return {**unknown, **decoded}

    names = _computed_fields(kind)
    computed = {name: decoded.pop(name) for name in names if name in decoded} if names else {}
    try:
        record = kind(**decoded)
    except Exception:
        with _validator(path):  # entering it takes longer than the constructor
            raise
    for name, item in computed.items():
        object.__setattr__(record, name, item)
    if unknown and hasattr(record, "__dict__"):
        vars(record)[_json.UNKNOWN_FIELDS] = unknown
    return record


@contextlib.contextmanager
def _validator(path: str) -> abc.Iterator[None]:
    """Turns the errors of Pydantic and of __post_init__ into Invalid."""
    try:
        yield
    except (ValueError, TypeError, AssertionError) as error:
        if not hasattr(error, "errors"):
            raise Invalid(path, str(error) or "is invalid") from None
        first = error.errors()[0]
        inner = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in first["loc"])
        raise Invalid(path + inner, first["msg"]) from None
