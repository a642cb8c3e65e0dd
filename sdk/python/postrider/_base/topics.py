"""MQTT topic filters."""

from __future__ import annotations


def check_filter(text: str) -> None:
    levels = text.split("/")
    if not text or "#" in levels[:-1] or any(len(level) > 1 and {"+", "#"} & set(level) for level in levels):
        raise ValueError(f"{text!r} is not an MQTT filter: + must be a whole level, and # the whole last level")


def overlap(first: str, second: str) -> bool:
    """Reports whether some topic matches both filters. A topic is a filter that matches only itself."""
    a, b = first.split("/"), second.split("/")
    if (a[0] in ("+", "#") and second.startswith("$")) or (b[0] in ("+", "#") and first.startswith("$")):
        return False

    for x, y in zip(a, b):
        if "#" in (x, y):
            return True
        if x != y and "+" not in (x, y):
            return False
    return len(a) == len(b) or ["#"] in (a[len(b) :], b[len(a) :])


def covers(wide: str, narrow: str) -> bool:
    """Reports whether the first filter matches every topic of the second."""
    samples = [narrow.replace("#", rest).replace("+", "\0") for rest in ("\0", "\0" + "/\0" * len(wide))]
    return all(overlap(wide, topic) for topic in [*samples, narrow.removesuffix("/#").replace("+", "\0")])
