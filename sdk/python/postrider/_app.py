"""The declarations of a program."""

from __future__ import annotations

import os
import sys
from collections.abc import Coroutine
from typing import Any, Callable, TypeVar, cast, overload

from . import _errors, _json, _server
from ._errors import Refused, Stuck
from ._handler import HandlerAgent
from ._json import Object
from ._step import RunFailed, WorkflowAgent
from ._tool import Tool, Tools, check_name, in_step

F = TypeVar("F", bound=Callable[..., Any])
W = TypeVar("W", bound=Callable[..., Coroutine[Any, Any, Any]])
C = TypeVar("C", bound=type)

FEATURES = {"cancel_calls", "cancellable", "detail", "parallel", "pause", "reply_to"}


class App:
    """The agents, workflows and tools of a program. Each is named like its function or class, unless it has name=."""

    def __init__(self) -> None:
        self._tools = Tools()
        self._agents: dict[str, HandlerAgent | WorkflowAgent] = {}

    @overload
    def tool(self, function: F, /) -> F: ...
    @overload
    def tool(self, /, *, name: str | None = ..., idempotent: bool = ..., approve: bool = ...) -> Callable[[F], F]: ...
    def tool(
        self, function: F | None = None, /, *, name: str | None = None, idempotent: bool = False, approve: bool = False
    ) -> Any:
        """Declares a function as a tool.

        Raise Failure if the action has not happened. After any other exception its outcome is unknown: the node then
        retries an idempotent tool, and otherwise waits for an operator. With approve, each call needs an approval.
        """

        def declare(function: F) -> F:
            tool = Tool(_decorated(function), name or function.__name__, idempotent, approve)
            self._tools.add(tool)
            return cast(F, tool.guarded)

        return declare if function is None else declare(function)

    @overload
    def workflow(self, function: W, /) -> W: ...
    @overload
    def workflow(self, /, *, name: str | None = ...) -> Callable[[W], W]: ...
    def workflow(self, function: W | None = None, /, *, name: str | None = None, pure: bool = False) -> Any:
        """Declares an async function as a workflow. An input of the type start begins it, and its result ends the run."""
        if pure:
            raise TypeError("a workflow cannot be pure, because its steps execute the functions of ctx.run")

        def declare(function: W) -> W:
            self._add(WorkflowAgent(_decorated(function), name or function.__name__, self._tools))
            return function

        return declare if function is None else declare(function)

    @overload
    def agent(self, cls: C, /) -> C: ...
    @overload
    def agent(self, /, *, name: str | None = ..., pure: bool = ...) -> Callable[[C], C]: ...
    def agent(self, cls: C | None = None, /, *, name: str | None = None, pure: bool = False) -> Any:
        """Declares a class as an agent, named in lower case. Its fields are a run's state, and @on marks its handlers.

        If the class has a static method migrate(old), it can convert the stored state before each step.

        pure declares that the handlers act only through ctx and the fields. The node then commits several steps of a
        run at once, and may discard a step and compute it again.
        """
        if not isinstance(pure, bool):
            raise TypeError(f"pure must be True or False, not {pure!r}")

        def declare(cls: C) -> C:
            self._add(HandlerAgent(_decorated(cls), name or cls.__name__.lower(), self._tools, pure))
            return cls

        return declare if cls is None else declare(cls)

    def main(self) -> None:
        """Serves the node on stdin and stdout, until the node closes stdin."""
        self._check()
        _server.serve(self)

    def _add(self, agent: HandlerAgent | WorkflowAgent) -> None:
        check_name("agent", agent.name)
        if agent.name in self._agents:
            raise ValueError(f"there are two agents or workflows named {agent.name}")
        self._agents[agent.name] = agent

    def _check(self) -> None:
        for agent in self._agents.values():
            agent.check()
        for tool in self._tools.by_name.values():
            tool.describe()

    def _describe(self) -> Object:
        def rules(kind: str, key: str) -> list[Object]:
            return [
                {key: rule, "agent": a.name, "run": run} for a in self._agents.values() for rule, run in a.rules(kind)
            ]

        loaded = (vars(module).get("__file__") for module in list(sys.modules.values()) if hasattr(module, "__dict__"))
        return {
            "version": 1,
            "agents": [{"name": a.name, "kind": a.kind, "pure": a.pure} for a in self._agents.values()],
            "subscriptions": rules("topic", "filter"),
            "schedules": rules("schedule", "spec"),
            "files": sorted({os.path.abspath(f) for f in loaded if isinstance(f, str) and _errors.in_application(f)}),
        }

    def _step(self, request: Object, heartbeat: Callable[[], None] = lambda: None) -> str:
        """Answers one request of the agent protocol."""
        agent = self._agents.get(request["agent"])
        if not FEATURES.issubset(request.get("features", ())):
            return _json.dumps(
                {
                    "id": request["id"],
                    "error": {"code": "retryable", "message": "this SDK needs Postrider 0.3.0 or later"},
                }
            )

        token = in_step.set(True)
        try:
            if agent is None:
                raise Stuck(f"the app has no agent {request['agent']}; it has {', '.join(self._agents) or 'none'}")
            return _json.dumps({"id": request["id"], **agent.step(request, heartbeat)})
        except Refused as refusal:
            error = {"code": "terminal", "message": str(refusal)}
        except Stuck as stuck:
            error = {"code": "pause", "message": str(stuck)}
        except RunFailed as failed:
            error = _report("retryable", failed.__cause__ or failed)
        except KeyboardInterrupt:
            raise
        except BaseException as bug:  # a workflow is deterministic, so a retry could not help it
            error = _report("pause" if isinstance(agent, WorkflowAgent) else "retryable", bug)
        finally:
            in_step.reset(token)
        return _json.dumps({"id": request["id"], "error": error})


def _decorated(target: Any) -> Any:
    if not callable(target):
        raise TypeError(f"give a name as a keyword, as in name={target!r}")
    return target


def _report(code: str, error: BaseException) -> dict[str, str]:
    print(_errors.last_line(error), file=sys.stderr)
    return {"code": code, "message": _errors.summary(error), "detail": _errors.detail(error)}
