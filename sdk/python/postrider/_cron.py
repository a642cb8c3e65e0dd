"""The ticks of a schedule, for Sim. In production the node computes them."""

from __future__ import annotations

import re
from datetime import datetime, timedelta, timezone, tzinfo

from . import _time

_ALIASES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec"
_WEEKDAYS = "sun mon tue wed thu fri sat"
_FIELDS = ((0, 59, ""), (0, 23, ""), (1, 31, ""), (1, 12, _MONTHS), (0, 7, _WEEKDAYS))


def next_tick(spec: str, after: datetime) -> datetime:
    """Returns the first tick after a time. Without CRON_TZ, the zone is UTC."""
    zone: tzinfo = timezone.utc
    rest = spec
    if named := re.fullmatch(r"(?:CRON_)?TZ=(\S+) (.*)", spec):
        from zoneinfo import ZoneInfo

        zone, rest = ZoneInfo(named[1]), named[2]
    if rest.startswith("@every "):
        return after + timedelta(seconds=max(_time.seconds(rest.removeprefix("@every ")), 0.1))

    texts = _ALIASES.get(rest, rest).lower().split()
    if len(texts) != len(_FIELDS):
        raise ValueError(f"the schedule {spec!r} needs five fields, or an interval such as @every 30s")
    minutes, hours, days, months, weekdays = (_values(spec, text, *field) for text, field in zip(texts, _FIELDS))
    either_day = not texts[2].startswith("*") and not texts[4].startswith("*")

    first = after.astimezone(zone).date()
    for date in (first + timedelta(days=n) for n in range(9 * 366)):  # 29 February can be eight years away
        matches = (date.day in days, date.isoweekday() % 7 in {day % 7 for day in weekdays})
        if date.month in months and (any(matches) if either_day else all(matches)):
            for hour, minute in ((h, m) for h in hours for m in minutes):
                tick = datetime(date.year, date.month, date.day, hour, minute, tzinfo=zone).astimezone(timezone.utc)
                if tick > after:
                    return tick
    raise ValueError(f"the schedule {spec!r} never ticks")


def _values(spec: str, text: str, low: int, high: int, names: str) -> list[int]:
    for number, name in enumerate(names.split(), low):
        text = text.replace(name, str(number))

    values = set()
    for part in text.split(","):
        parsed = re.fullmatch(r"(?:\*|([0-9]+)(?:-([0-9]+))?)(?:/0*([1-9][0-9]*))?", part)
        if parsed is None or not all(low <= int(n) <= high for n in parsed.group(1, 2) if n):
            raise ValueError(f"the schedule {spec!r} has the invalid field {part!r}")
        start = int(parsed[1] or low)
        end = int(parsed[2]) if parsed[2] else start if parsed[1] and not parsed[3] else high
        span = list(range(start, end + 1)) if start <= end else [*range(start, high + 1), *range(low, end + 1)]
        values.update(span[:: int(parsed[3] or 1)])
    return sorted(values)
