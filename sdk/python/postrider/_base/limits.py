"""The node's limits, as far as a step must keep them before the node sees its reply."""

import sys
from typing import Any

from . import stack as _stack
from .errors import Stuck

MAX_INPUT = 8 << 20
MAX_STATE = 16 << 20
MAX_REPLY = 32 << 20
MAX_EFFECTS = 1000
MAX_WORKFLOW_EFFECTS = 10_000
MAX_APP_VERSION = 32  # characters

VERSION_KEY = "postrider_journal"  # marks a state as a workflow's journal, whose steps may have more effects

ADVICE = "that limit is fixed, so keep large data in a file, and pass a reference to it"


def least_size(data: Any) -> int:
    """Returns a lower bound for the length of an encoded value's JSON, without copying its text."""
    size, pending = 0, [data]
    while pending:
        item = pending.pop()
        size += len(item) if isinstance(item, str) else 1
        if isinstance(item, dict):
            pending += item.keys()
            pending += item.values()
        elif isinstance(item, list):
            pending += item
    return size


def exceeded(problem: str) -> Stuck:
    """Returns the error for a limit, with the line that is running."""
    where = _stack.location(sys._getframe())
    return Stuck(f"{where}: {problem}" if where else problem)


def too_large(what: str, limit: int) -> str:
    return f"{what} has more than {limit} bytes; {ADVICE}"
