"""Durable agents, tools and workflows for Postrider, as ordinary Python.

Declare them on an App, call app.main(), and run the program with: postrider dev --app 'python3 app.py'
"""

import typing as _typing

from ._app import App
from ._errors import Cancelled, Failure, Timeout, Uncertain
from ._execution import Selected
from ._handler import Context, Result, on
from ._scheduler import Operation
from ._tool import Call, current_call
from ._workflow import Workflow

if _typing.TYPE_CHECKING:
    from ._sim import Paused, Sim
else:

    def __getattr__(name):
        """Imports Sim on first use, because only tests need it."""
        if name not in ("Paused", "Sim"):
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from . import _sim

        return getattr(_sim, name)

    def __dir__():
        return sorted({*globals(), *__all__})


__version__ = "0.4.0"

__all__ = [
    "App",
    "Call",
    "Cancelled",
    "Context",
    "Failure",
    "Operation",
    "Paused",
    "Result",
    "Selected",
    "Sim",
    "Timeout",
    "Uncertain",
    "Workflow",
    "current_call",
    "on",
]
