"""One run of an agent of the OpenAI Agents SDK."""

from typing import Any, cast

from agents import FunctionTool, RunConfig, RunState

from ..._base.json import Object
from .. import framework as _framework
from ..tools import Options
from .approvals import Approvals
from .history import History
from .tracing import find_tracer


class Run(_framework.AgentRun):
    def __init__(self, options: Options | None, state: RunState[Any] | None = None) -> None:
        super().__init__(options)
        self.history = History()
        self.approvals = Approvals(self, state)

    def trace(self, config: RunConfig) -> None:
        if not config.tracing_disabled:
            self.tracer = find_tracer(self.ctx, self.options.tracing, config)

    def note_reply(self, reply: Object) -> None:
        usage = reply.get("usage", {})
        self.count(usage.get("input_tokens") or 0, usage.get("output_tokens") or 0)
        self.history.note_reply(reply["output"])
        self.approvals.note_reply()


def current_run() -> Run:
    """The copies of agents and tools look their run up, because a RunState takes them into the next one."""
    return cast(Run, _framework._enclosing.get())


def watch(tool: FunctionTool, is_workflow_code: bool = False) -> FunctionTool:
    """Makes the current run see the calls of a tool's copy."""
    original = tool.on_invoke_tool

    async def invoke(ctx: Any, text: str) -> Any:
        run = current_run()
        if run.options.user_approvals and not run.approvals.admit(tool, ctx, text):
            return None

        with run.history.calling(tool, ctx.tool_call_id, text, is_workflow_code) as call:
            return call.finish(await original(ctx, text))

    tool.on_invoke_tool = invoke
    return tool


def recorded_approval(tool: Any) -> Any:
    """Returns the needs_approval for a tool's copy."""
    if not callable(tool.needs_approval):
        return tool.needs_approval
    return lambda *args: current_run().approvals.is_needed(tool, *args)
