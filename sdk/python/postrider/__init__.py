"""Durable agents, tools and workflows for Postrider, as ordinary Python.

Declare them on an App, call app.main(), and run the program with: postrider dev --app 'python3 app.py'
"""

from ._app import App
from ._errors import Cancelled, Failure, Timeout, Uncertain
from ._execution import Selected
from ._handler import Context, Result, on
from ._scheduler import Operation
from ._sim import Paused, Sim
from ._tool import Call, current_call
from ._workflow import Workflow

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
