"""Pydantic AI's function tools: as tools of the app, and as the toolsets that stand in for them in a workflow."""

import contextlib
import contextvars
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, NoReturn, cast

from pydantic_ai import RunContext, RunUsage, Tool, exceptions, toolsets
from pydantic_core import to_jsonable_python

from ..._agents.tool import Call, Outcome
from ..._base.errors import Failure
from ..._base.json import Object
from ..failures import raised_by_tool
from ..framework import AgentRun
from ..tools import APPROVAL, RETRY, FrameworkTool, Options, Source, refusal
from . import mcp as _mcp, results as _results
from .approvals import check_genuine

raw_arguments: contextvars.ContextVar[Object] = contextvars.ContextVar("postrider.raw_arguments")


def leaves(toolset: Any, guarded: bool = False) -> list[tuple[Any, bool]]:
    """Returns the function toolsets and MCP toolsets in a toolset, and whether an ApprovalRequiredToolset has each."""
    if _mcp.is_server(toolset) or getattr(type(toolset), "call_tool", None) is toolsets.FunctionToolset.call_tool:
        return [(toolset, guarded)]
    if type(toolset).__module__.startswith("pydantic_ai.toolsets."):
        if isinstance(toolset, toolsets.WrapperToolset):
            return leaves(toolset.wrapped, guarded or isinstance(toolset, toolsets.ApprovalRequiredToolset))
        if isinstance(toolset, toolsets.CombinedToolset):
            return [leaf for member in toolset.toolsets for leaf in leaves(member, guarded)]
    raise refusal(f"the toolset {type(toolset).__name__}", "use it inside a function tool")


def source_of(tool: Tool[Any], guarded: bool) -> Source:
    schema, needs_approval = tool.function_schema.json_schema, guarded or tool.requires_approval
    return Source(tool.name, tool.function, tool.description or "", schema, needs_approval, tool.takes_ctx)


class _NoMessages:
    def __len__(self, *_: Any) -> NoReturn:
        raise TypeError("a durable tool gets no ctx.messages; if it only reads them, name it in replayed")

    __getitem__ = __iter__ = __len__


class FunctionTool(FrameworkTool):
    def __init__(self, agent: Any, tool: Tool[Any], source: Source, options: Options) -> None:
        super().__init__(source, options)
        self._agent, self._schema = agent, tool.function_schema
        self._max_retries = agent._max_tool_retries if tool.max_retries is None else tool.max_retries

    def prepare(self, arguments: Object, context: Any, call: Call, sent: Object) -> tuple[Any, list[Any], Object]:
        retry = sent.get(RETRY, 0)
        ctx = RunContext(
            deps=context, model=self._agent.model, usage=RunUsage(), retry=retry, max_retries=self._max_retries
        )
        ctx.tool_name, ctx.tool_call_id = self.name, call.key
        ctx.tool_call_approved, ctx.tool_call_metadata = sent.get(APPROVAL, (self.approve, None))
        ctx.messages = cast(Any, _NoMessages())

        given = self._agent.validation_context
        valid = self._schema.validator.validate_json(
            json.dumps(arguments), context=given(ctx) if callable(given) else given
        )
        return ctx, *self._schema._call_args(valid, ctx)

    def perform(self, arguments: Any, call: Call, fake: Callable[..., Any] | None = None) -> Outcome:
        """Asking the user is an ordinary result, because the node warns of failed calls."""
        outcome = super().perform(arguments, call, fake)
        failure = outcome.error if isinstance(outcome.error, Failure) else None
        if failure and failure.code == "ApprovalRequired" and call.agent in self.agents and APPROVAL in arguments:
            return Outcome("ok", json.dumps(_results.approval_request(failure.data)))
        return outcome

    def dump(self, result: Any) -> Any:
        return _results.dump(result, self.files)

    @contextlib.contextmanager
    def failures(self) -> Iterator[None]:
        try:
            yield
        except exceptions.ModelRetry as error:
            raise Failure(error.message, code="ModelRetry") from None
        except exceptions.ToolFailed as error:
            raise Failure(error.message) from None
        except exceptions.ApprovalRequired as error:
            text = f"{self.name} asks for an approval; name it in approve, or set user_approvals=True"
            data = error.metadata and to_jsonable_python(error.metadata, serialize_unknown=True)
            raise Failure(text, code="ApprovalRequired", data=data, retry=False) from None


def stand_in(toolset: toolsets.AbstractToolset[Any], run: AgentRun) -> toolsets.AbstractToolset[Any]:
    """Returns a run's combination of toolsets with a call in place of each function."""
    guarded = _guarded_leaves(toolset)
    return toolset.visit_and_replace(
        lambda leaf: (_mcp.Toolset if _mcp.is_server(leaf) else _Toolset)(leaf, run, id(leaf) in guarded)
    )


def _guarded_leaves(toolset: Any) -> set[int]:
    """Returns the IDs of the toolsets within an ApprovalRequiredToolset, in a run's combination of toolsets."""
    if isinstance(toolset, toolsets.ApprovalRequiredToolset):
        return {id(leaf) for leaf, _ in leaves(toolset)}

    members = [toolset.wrapped] if isinstance(toolset, toolsets.WrapperToolset) else getattr(toolset, "toolsets", ())
    return {leaf for member in members for leaf in _guarded_leaves(member)}


@dataclass
class _Toolset(toolsets.WrapperToolset[Any]):
    run: AgentRun
    guarded: bool

    async def get_tools(self, ctx: RunContext[Any]) -> dict[str, toolsets.ToolsetTool[Any]]:
        leaves(self.wrapped)
        tools = await self.wrapped.get_tools(ctx)
        for tool in tools.values():
            self._find(tool)

        if self.run.options.user_approvals:
            return tools

        # The node asks for approvals, and limits the duration of a call.
        return {name: replace(t, tool_def=replace(t.tool_def, kind="function")) for name, t in tools.items()}

    async def call_tool(self, name: str, tool_args: Object, ctx: RunContext[Any], tool: Any) -> Any:
        schema, source, declared = self._find(tool)
        check_genuine(self.run, ctx, source.needs_approval)
        if declared is None:
            with self.run.enclosing():
                return await self.run.guard(lambda: schema.call(tool_args, ctx))

        arguments = raw_arguments.get()
        first, second = (
            schema.validator.validate_json(json.dumps(arguments), context=ctx.validation_context) for _ in "12"
        )
        if any(first.get(key) == second.get(key) != value for key, value in tool_args.items()):
            raise refusal(f"a hook that changes the arguments of {name}", "change them inside the tool")
        if schema.single_arg_name and not isinstance(declared, FrameworkTool):
            arguments = {schema.single_arg_name: arguments}

        extra: Object = {RETRY: ctx.retry} if ctx.retry else {}
        if self.run.options.user_approvals:
            extra[APPROVAL] = [ctx.tool_call_approved, ctx.tool_call_metadata]

        try:
            confirmed = self.run.options.confirms(source)
            result = await self.run.call(declared, arguments, ctx.deps, ctx.usage, extra, confirmed=confirmed)
        except Failure as failure:
            if (error := raised_by_tool(failure)) is not None:
                raise error from None
            if failure.code == "ApprovalRequired":
                self.run.stop(failure)
            raise (exceptions.ModelRetry if failure.code == "ModelRetry" else exceptions.ToolFailed)(
                str(failure)
            ) from None

        if (
            APPROVAL in extra
            and isinstance(declared, FrameworkTool)
            and isinstance(result, dict)
            and APPROVAL in result
        ):
            raise exceptions.ApprovalRequired(result[APPROVAL])
        return _results.load(result)

    def _find(self, offered: Any) -> tuple[Any, Source, Any]:
        tool = cast(Any, self.wrapped).tools[offered.original_name]
        source = source_of(tool, self.guarded)
        source.needs_approval |= offered.tool_def.kind == "unapproved"
        return tool.function_schema, source, self.run.options.find(self.run.ctx._tools, source)
