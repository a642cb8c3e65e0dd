"""Subscriptions, and the options that say which of their messages are stale."""

from __future__ import annotations

from typing import NamedTuple

from . import _time
from ._json import Object
from ._time import Duration


class Options(NamedTuple):
    """The fields have the names of the declaration, which omits those that are None."""

    max_age_ms: int | None = None
    latest: bool | None = None
    retained: bool | None = None


class Subscription(NamedTuple):
    filter: str
    agent: str
    run: str
    options: Options

    def describe(self) -> Object:
        options = {name: value for name, value in self.options._asdict().items() if value is not None}
        return {"filter": self.filter, "agent": self.agent, "run": self.run, **options}


def read_options(max_age: Duration | None, latest: bool, retained: bool | None) -> Options:
    if not isinstance(latest, bool):
        raise TypeError(f"latest must be True or False, not {latest!r}")
    if retained is not None and not isinstance(retained, bool):
        raise TypeError(f"retained must be True for a state or False for an event, not {retained!r}")
    return Options(None if max_age is None else _max_age_ms(max_age), latest or None, retained)


def _max_age_ms(max_age: Duration) -> int:
    try:
        seconds = _time.seconds(max_age)
    except ValueError as error:
        raise ValueError(f"max_age: {error}") from None
    if seconds < 0.001:
        raise ValueError(f"max_age must be at least 1ms, not {max_age!r}; omit it for no limit")
    return round(seconds * 1000)
