"""Reads settings.toml, and gives each of its tables a run. To check the file, run: python3 settings.py"""

import math
import re
import struct
import sys
import tomllib
from collections.abc import Callable, Mapping
from dataclasses import MISSING, dataclass, fields
from datetime import time, timedelta
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints
from zoneinfo import ZoneInfo

from postrider import App, on

FILE = Path(__file__).with_name("settings.toml")
BASE_TOPIC = "zigbee2mqtt"
NOTIFY = "home/notify"  # the topic of messages for people
BY_HAND = "2h"  # how long a change by hand stands, except that of switching a motion lamp off
TRAVEL = "3s"  # how long a lamp may still report its old state after a command; some answer ON, OFF and ON


def check_name(text: str) -> str:
    if not 0 < len(text.encode()) <= 200 or text != text.strip(" /") or not text.isprintable():
        raise ValueError(f"{text!r} must be 1 to 200 bytes of printable text, without a space or a slash at either end")
    if re.search(r"[+#{}]", text):
        raise ValueError(f"{text!r} must not contain +, # or braces")
    return text


def device_name(name: str) -> str:
    return name.removeprefix(BASE_TOPIC + "/")


def device_topic(name: str) -> str:
    return f"{BASE_TOPIC}/{device_name(name)}"


def parse_duration(value: object) -> timedelta:
    match = re.fullmatch(r"(?:(\d{1,4})d)? *(?:(\d{1,6})h)? *(?:(\d{1,6})m)? *(?:(\d{1,6})s)?", str(value))
    if not match:
        raise ValueError(f'{value!r} is not a duration such as "90s", "5m", "1h30m" or "2d"')

    days, hours, minutes, seconds = map(int, match.groups("0"))
    return timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)


def check_positive(duration: timedelta) -> timedelta:
    if not duration:
        raise ValueError("must be greater than 0")
    return duration


def parse_time(value: object) -> time:
    match = re.fullmatch(r"(\d\d?):(\d\d)(:00)?", str(value))
    if not match:
        raise ValueError(f'{value!r} is not a time such as "23:00"')
    return time(int(match[1]), int(match[2]))


def parse_zone(value: object) -> ZoneInfo:
    try:
        return ZoneInfo(str(value))
    except KeyError, OSError, ValueError:
        raise ValueError(f'{value!r} is not a time zone of this machine, such as "Europe/Berlin"') from None


def between(low: float, high: float) -> Callable[[float], float]:
    def check(number: float) -> float:
        if not low <= number <= high:
            raise ValueError(f"{number} must be at least {low}" if number < low else f"{number} must be at most {high}")
        return number

    return check


def made_of(characters: str) -> Callable[[str], str]:
    def check(text: str) -> str:
        if not re.fullmatch(f"[{characters}]+", text):
            raise ValueError(f"{text!r} must consist of the characters {characters}")
        return text

    return check


# The functions after a type check or convert its value, in their order.
Name = Annotated[str, check_name]
Device = Annotated[Name, device_topic]  # a name in the file, and a topic in the recipes
Actuator = Annotated[Name, device_name]  # a name in both
Duration = Annotated[timedelta, check_positive]


@dataclass(kw_only=True)
class Table:
    name: Name


@dataclass(kw_only=True)
class Motion(Table):
    sensor: Device
    button: Device | None = None
    lamp: Actuator
    quiet: Duration
    override: Duration
    limit: Duration = timedelta(hours=1)


@dataclass(kw_only=True)
class Window(Table):
    sensors: list[Device]
    valve: Actuator
    limit: Duration

    def __post_init__(self) -> None:
        if not self.sensors:
            raise ValueError("sensors must not be empty")


@dataclass(kw_only=True)
class Washer(Table):
    plug: Device
    start_watts: float
    idle_watts: Annotated[float, between(0, math.inf)]
    quiet: Duration

    def __post_init__(self) -> None:
        if self.start_watts < self.idle_watts:
            raise ValueError("start_watts must not be below idle_watts")


@dataclass(kw_only=True)
class Sunset(Table):
    lamp: Actuator
    latitude: Annotated[float, between(-90, 90)]
    longitude: Annotated[float, between(-180, 180)]
    zone: ZoneInfo
    off: time


@dataclass(kw_only=True)
class Watchdog(Table):
    device: Device
    silence: Duration


@dataclass(kw_only=True)
class Confirm(Table):
    switch: Actuator
    requests: Name
    timeout: Duration
    limit: Duration = timedelta(hours=1)


@dataclass(kw_only=True)
class Watering(Table):
    valve: Actuator
    requests: Name
    duration: Duration


@dataclass(kw_only=True)
class Modbus(Table):
    id: Annotated[str, made_of("a-zA-Z0-9_-")]  # what Home Assistant allows in a discovery topic
    host: Name
    port: Annotated[int, between(1, 65535)]
    device_id: Annotated[int, between(0, 255)]
    address: Annotated[int, between(0, 65535)]
    type: Literal["int16", "uint16", "int32", "uint32", "float32"]
    scale: float
    sentinels: list[int | float] | None = None
    unit: str | None = None
    device_class: Annotated[str, made_of("a-z0-9_")] | None = None
    state_class: Literal["measurement", "total", "total_increasing"] | None = None

    def __post_init__(self) -> None:
        """Refuses a sentinel that could never match, and rounds a float as the registers do."""
        code = {"int16": ">h", "uint16": ">H", "int32": ">i", "uint32": ">I", "float32": ">f"}[self.type]
        values = self.sentinels or []
        for i, value in enumerate(values):
            try:
                values[i] = struct.unpack(code, struct.pack(code, value))[0]
            except struct.error, OverflowError:
                raise ValueError(f"sentinels: {value} is out of range for {self.type}") from None

    @property
    def topic(self) -> str:
        return f"home/sensors/{self.id}"


RECIPES = {kind.__name__.lower(): kind for kind in Table.__subclasses__()}
EXCLUSIVE = {"lamp", "valve", "switch", "id"}  # two tables with the same value would work against each other


PARSERS: dict[type, Callable[[object], Any]] = {timedelta: parse_duration, time: parse_time, ZoneInfo: parse_zone}
TYPE_NAMES = {str: "text in quotes", int: "an integer", float: "a finite number", bool: "true or false", list: "a list"}


def convert(hint: Any, value: Any) -> Any:
    """Returns a value of the file as the annotated type, or raises ValueError."""
    origin, arguments = get_origin(hint), get_args(hint)
    if origin is Annotated:
        value = convert(arguments[0], value)
        for function in arguments[1:]:
            value = function(value)
        return value

    if origin in (Union, UnionType):  # TOML has no None
        members = [member for member in arguments if member is not type(None)]
        return convert(type(value) if type(value) in members else members[-1], value)

    if origin is Literal:
        if value not in arguments:
            raise ValueError(f"{value!r} is not one of {', '.join(map(str, arguments))}")
        return value

    if hint in PARSERS:
        return PARSERS[hint](value)
    if hint is float and type(value) in (int, float) and abs(value) <= sys.float_info.max:  # not NaN either
        return float(value)
    if hint is float or type(value) is not (origin or hint):
        raise ValueError(f"{value!r} is not {TYPE_NAMES[origin or hint]}")
    return [convert(arguments[0], item) for item in value] if origin is list else value


def read_table[T: Table](kind: type[T], run: str, keys: Mapping[str, Any]) -> T:
    """Exits with all the mistakes of a table, if it has any."""
    hints = get_type_hints(kind, include_extras=True)
    problems = [f"{run}.{f.name}: is missing" for f in fields(kind) if f.name not in keys and f.default is MISSING]

    values = {}
    for key, value in keys.items():
        try:
            if key not in hints:
                raise ValueError(f"is not one of {', '.join(hints)}")
            values[key] = convert(hints[key], value)
        except ValueError as error:
            problems.append(f"{run}.{key}: {error}")

    if problems:
        sys.exit(f"{FILE}: {'; '.join(problems)}")
    return kind(**values)


def read() -> dict[str, Table]:
    """Returns all tables by the names of their runs, such as motion.Hall. It exits if the file has a mistake."""
    try:
        document = tomllib.loads(FILE.read_text(encoding="utf-8-sig"))
    except UnicodeError:
        sys.exit(f"{FILE}: save the file as UTF-8")
    except (OSError, tomllib.TOMLDecodeError) as error:
        sys.exit(f"{FILE}: {error}")

    tables = {}
    for recipe, group in document.items():
        if recipe not in RECIPES:
            sys.exit(f"{FILE}: {recipe!r} is not one of {', '.join(RECIPES)}")
        if not isinstance(group, dict) or not all(isinstance(keys, dict) for keys in group.values()):
            sys.exit(f"{FILE}: write each table of {recipe} as [{recipe}.NAME]")

        for name, keys in group.items():
            run = f"{recipe}.{name}"
            try:
                tables[run] = read_table(RECIPES[recipe], run, {"name": check_name(name), **keys})
            except ValueError as error:
                sys.exit(f"{FILE}: {run}: {error}")

    check_exclusive(tables)
    return tables


def check_exclusive(tables: Mapping[str, Table]) -> None:
    owners: dict[tuple[bool, str], str] = {}  # an ID may equal a device's name
    for run, table in tables.items():
        for key, value in vars(table).items():
            if key in EXCLUSIVE and (owner := owners.setdefault((key == "id", value), run)) != run:
                sys.exit(f"{FILE}: {run}.{key}: {owner} already uses {value}")


def load[T: Table](app: App, kind: type[T]) -> dict[str, T]:
    """Returns the tables of one recipe. A handler finds its own under ctx.original_name."""
    app.watch(FILE)
    return {run: table for run, table in read().items() if isinstance(table, kind)}


def on_each[F: Callable[..., Any]](
    tables: Mapping[str, Table], key: str | None = None, **options: Any
) -> Callable[[F], F]:
    """Applies @on(run=..., **options) for each table. key names the setting that has the topic, or a list of topics."""

    def decorate(handler: F) -> F:
        for run, table in tables.items():
            topics = (getattr(table, key) or []) if key else None
            for topic in topics if isinstance(topics, list) else [topics]:
                handler = on(topic=topic, run=run, **options)(handler)
        return handler

    return decorate


if __name__ == "__main__":
    print(f"{FILE.name} is valid, and has {len(read())} tables")
