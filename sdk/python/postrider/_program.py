"""What an App has declared, as the server and Sim use it."""

from __future__ import annotations

import os
import sys
from typing import Callable

from . import _errors, _json
from ._errors import Refused, Stuck
from ._handler import HandlerAgent
from ._json import Object
from ._step import RunFailed, WorkflowAgent
from ._tool import Tools, check_name, in_step

FEATURES = {"cancel_calls", "cancellable", "detail", "parallel", "pause", "reply_to"}


class Program:
    def __init__(self) -> None:
        self.tools = Tools()
        self.agents: dict[str, HandlerAgent | WorkflowAgent] = {}

    def add(self, agent: HandlerAgent | WorkflowAgent) -> None:
        check_name("agent", agent.name)
        if agent.name in self.agents:
            raise ValueError(f"there are two agents or workflows named {agent.name}")
        self.agents[agent.name] = agent

    def check(self) -> None:
        for agent in self.agents.values():
            agent.check()
        for tool in self.tools.by_name.values():
            tool.describe()

    def describe(self) -> Object:
        def rules(kind: str, key: str) -> list[Object]:
            return [
                {key: rule, "agent": a.name, "run": run} for a in self.agents.values() for rule, run in a.rules(kind)
            ]

        loaded = (vars(module).get("__file__") for module in list(sys.modules.values()) if hasattr(module, "__dict__"))
        return {
            "version": 1,
            "agents": [{"name": a.name, "kind": a.kind, "pure": a.pure} for a in self.agents.values()],
            "subscriptions": rules("topic", "filter"),
            "schedules": rules("schedule", "spec"),
            "files": sorted({os.path.abspath(f) for f in loaded if isinstance(f, str) and _errors.in_application(f)}),
        }

    def step(self, request: Object, heartbeat: Callable[[], None] = lambda: None) -> str:
        """Answers one request of the agent protocol."""
        agent = self.agents.get(request["agent"])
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
                raise Stuck(f"the app has no agent {request['agent']}; it has {', '.join(self.agents) or 'none'}")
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


def _report(code: str, error: BaseException) -> dict[str, str]:
    print(_errors.last_line(error), file=sys.stderr)
    return {"code": code, "message": _errors.summary(error), "detail": _errors.detail(error)}
