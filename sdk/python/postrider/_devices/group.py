"""The declaration of a group of devices. The node checks it too, but cannot name the line of a mistake."""

import contextlib
import math
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from .._agents import effects as _effects
from .._agents.tool import Tools
from .._base import json as _json, time as _time
from .._base.names import MAX_ORIGINAL_NAME
from .._base.time import Duration

Value = str | int | float | bool
Reads = Mapping[Any, Value | None] | Callable[[Any], Value | None]

_MAX_VALUE = 1024  # characters
_LITERAL = re.compile(r"true|false|-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?")


@dataclass(frozen=True)
class Group:
    name: str
    devices: Collection[str]
    command: str | Callable[..., Any]
    report: str | None
    rest: Value | None
    field: str | None
    reads: Reads | None
    payload: Callable[[Any, int], Any] | None
    by_hand: float  # in seconds, as are retry and travel; 0 without the option
    retry: float
    notify: str | None
    report_on_change: bool
    tolerance: float
    travel: float
    cut_off: bool

    def run_of(self, device: str) -> str:
        return f"{self.name}-{device}"

    def words(self) -> list[list[Value | None]]:
        """Returns each key of a dict in reads with its meaning. A key that is no value can match no report."""
        if self.reads is None or callable(self.reads):
            return []

        words = []
        for key, meaning in self.reads.items():
            meaning = None if meaning is None else check_value("a value of reads", meaning)
            with contextlib.suppress(TypeError):
                words.append([check_value("a key of reads", key), meaning])
        return words

    def check(self, tools: Tools) -> None:
        if self.field is not None and not (isinstance(self.field, str) and self.field):
            raise TypeError(f"field must name a member of a JSON payload, not {self.field!r}")
        if self.reads is not None and not (isinstance(self.reads, Mapping) or callable(self.reads)):
            raise TypeError('reads must be a function or a dict, such as {"CLOSED": "CLOSE"}')
        if self.payload is not None and not callable(self.payload):
            raise TypeError("payload must be a function of the value and the seconds that are left")
        self.words()

        reports = set() if self.report is None else _topics("report", self.report, self.devices)
        if callable(self.command):
            tool = tools.find(self.command)
            if not tool.idempotent or tool.approve:
                raise TypeError(f"the tool {tool.name} is repeated, so it must be idempotent and need no approval")
        elif self.report is None:
            raise TypeError("a command on a topic needs report, the topic on which the device confirms it")
        elif shared := reports & _topics("command", self.command, self.devices):
            raise ValueError(f"command and report are both {min(shared)}, so a command would confirm itself")

        needs_reports = self.rest is None or self.by_hand or self.report_on_change
        if self.report is None and needs_reports:
            raise TypeError("without report, a device needs rest, and cannot have by_hand or report_on_change")

    def check_lock(self, value: Value, lock: object) -> None:
        """Refuses a lock that could keep a pump running."""
        if not isinstance(lock, bool):
            raise TypeError(f"lock must be a boolean, not {lock!r:.80}")
        if lock and self.rest is not None and not same(value, self.rest):
            raise ValueError(f"a lock on {self.name} must be at its rest {self.rest!r}, not at {value!r:.80}")


def check_value(what: str, value: Any) -> Value:
    with contextlib.suppress(TypeError, ValueError):
        plain = None if isinstance(value, (bytes, bytearray)) else _json.encode(value)
        if isinstance(plain, (int, float)) and abs(plain) < 2**53:
            return plain
        if isinstance(plain, str) and 0 < len(plain) <= _MAX_VALUE:
            return plain
    raise TypeError(f"{what} must be a number below 2^53, a boolean or 1 to {_MAX_VALUE} characters, not {value!r:.80}")


def topic_of(template: str, device: str) -> str:
    return template.replace("{}", device)


def read_names(group: str, names: Iterable[str]) -> Collection[str]:
    """Returns the names in sorted order, as a collection that finds one at once."""
    if isinstance(names, (str, bytes)) or not isinstance(names, Iterable):
        raise TypeError(f'the devices must be a list of names, such as ["2", "3"], not {names!r}')

    unique = sorted({_effects.name("name of a device", name) for name in names})
    for name in unique:
        if re.search(r"[{}\x00-\x1f\x7f-\x9f]", name) or len(_json.utf8(f"{group}-{name}")) > MAX_ORIGINAL_NAME:
            raise ValueError(f"the device name {name!r} is too long, or has braces or control characters")
    return dict.fromkeys(unique).keys()


def read_flag(option: str, flag: object) -> bool:
    if not isinstance(flag, bool):
        raise TypeError(f"{option} must be True or False, not {flag!r}")
    return flag


def read_tolerance(tolerance: object) -> float:
    if isinstance(tolerance, bool) or not isinstance(tolerance, (int, float)) or not 0 <= tolerance < math.inf:
        raise TypeError(f"tolerance must be a number that is not negative, such as 0.5, not {tolerance!r}")
    return tolerance


def read_seconds(option: str, duration: Duration) -> float:
    try:
        seconds = _time.seconds(duration)
    except ValueError as error:
        raise ValueError(f"{option}: {error}") from None
    if seconds < 0.1:
        raise ValueError(f"{option} must be at least 100ms, not {duration!r}")
    return seconds


def same(first: Value, second: Value) -> bool:
    """Compares values as payloads, which do not tell the number 1 from the text 1."""
    a, b = _parse(first), _parse(second)
    return bool(a == b) and isinstance(a, bool) == isinstance(b, bool)


def _parse(value: Any) -> Any:
    return _json.loads(value) if isinstance(value, str) and _LITERAL.fullmatch(value) else value


def _topics(option: str, template: object, names: Collection[str]) -> set[str]:
    if not isinstance(template, str) or not template:
        raise TypeError(f'{option} must be a topic such as "valves/{{}}/state", not {template!r}')
    if len(names) > 1 and "{}" not in template:
        raise ValueError(f"{option} needs {{}} in place of the device's name, as in valves/{{}}/state")

    topics = {topic_of(template, name) for name in names}
    for topic in topics:
        if re.search(r"^\$|[+#{}\x00-\x1f\x7f-\x9f]", topic):
            raise ValueError(f"{option} gives the invalid topic {topic!r}; write {{}} for the device's name")
    return topics
