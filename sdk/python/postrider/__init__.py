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
    from ._client import AsyncClient, Client, ClientError, NeedsOperator, ResultTimeout, RunFailed, Status, Unavailable
    from ._sim import Paused, Sim
else:

    def __getattr__(name):
        """Imports Sim and the clients on first use, because an app needs neither."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        if name in ("Paused", "Sim"):
            from . import _sim as module
        else:
            from . import _client as module

        return getattr(module, name)

    def __dir__():
        return sorted({*globals(), *__all__})


__version__ = "0.5.0"

__all__ = [
    "App",
    "AsyncClient",
    "Call",
    "Cancelled",
    "Client",
    "ClientError",
    "Context",
    "Failure",
    "NeedsOperator",
    "Operation",
    "Paused",
    "Result",
    "ResultTimeout",
    "RunFailed",
    "Selected",
    "Sim",
    "Status",
    "Timeout",
    "Unavailable",
    "Uncertain",
    "Workflow",
    "current_call",
    "on",
]
