"""The MCP toolsets of Pydantic AI."""

import contextlib
import copy
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import RunContext, RunUsage, ToolDefinition, exceptions, toolsets
from pydantic_ai.messages import InstructionPart

from ..._agents.tool import Call
from ..._base.errors import Failure
from ..._base.files import Files
from ..._base.json import Object
from .. import mcp as _mcp
from ..framework import AgentRun
from ..tools import refusal
from . import results as _results
from .approvals import check_genuine

_DEFINITION = TypeAdapter(ToolDefinition)


def is_server(toolset: Any) -> bool:
    """Does not import the library's module, which needs an extra and much memory."""
    return isinstance(toolset, getattr(sys.modules.get("pydantic_ai.mcp"), "MCPToolset", ()))


class Server(_mcp.Server):
    def __init__(self, toolset: Any, model: Any = None, files: Files | None = None, guarded: bool = False) -> None:
        """guarded says that the toolset is within an ApprovalRequiredToolset."""
        super().__init__(toolset, toolset.id, toolset.process_tool_call is not None, ["*"] if guarded else [])
        self._model, self._files = model, files
        if getattr(toolset, "_resolves_per_run", False):
            raise refusal(f"a function for the auth or headers of {self.name}", "give fixed ones, or an httpx Auth")

    @contextlib.asynccontextmanager
    async def connected(self) -> AsyncIterator[Any]:
        toolset = copy.copy(self.original)
        toolset.cache_tools, toolset.tool_error_behavior = False, "retry"
        try:
            async with toolset, toolset.client:
                yield toolset
        finally:
            await toolset.client.close()  # or a process that hangs would be used again

    async def list_tools(self, client: Any) -> Object:
        if getattr(client, "_kept_tools", None) is not None:  # get_tools would not notice a dead server
            await client.list_tools()

        ctx = RunContext(deps=None, model=self._model, usage=RunUsage())
        tools, instructions = await client.get_tools(ctx), await client.get_instructions(ctx)
        described = {
            name: _DEFINITION.dump_python(tool.tool_def, mode="json", exclude_defaults=True)
            for name, tool in tools.items()
        }
        return {"tools": described, "instructions": instructions.content if instructions else ""}

    def wrap_context(self, context: Any, call: Call) -> Any:
        return RunContext(deps=context, model=self._model, usage=RunUsage(), tool_call_id=call.key)

    async def call_tool(self, client: Any, description: Object, arguments: Object, ctx: Any) -> Any:
        tool = client.tool_for_tool_def(_DEFINITION.validate_python(description), ctx=ctx)
        ctx.tool_name = tool.tool_def.name
        try:
            return _results.dump(await client.call_tool(ctx.tool_name, arguments, ctx, tool), self._files)
        except exceptions.ToolFailed as error:  # raised by process_tool_call
            raise Failure(error.message) from None
        except exceptions.ModelRetry as error:  # the library raises it even for a timeout
            raise error.__cause__ or _mcp.reported(error.message) from None


@dataclass
class Toolset(toolsets.WrapperToolset[Any]):
    """Takes the place of an MCP toolset in the workflow, and never connects."""

    wrapped: Any
    run: AgentRun
    guarded: bool = False

    async def __aenter__(self) -> Toolset:
        return self

    async def __aexit__(self, *args: Any) -> None:
        pass

    async def get_instructions(self, ctx: RunContext[Any]) -> InstructionPart | None:
        text = (await Server(self.wrapped).listing(self.run))["instructions"]
        return InstructionPart(content=text) if text else None

    async def get_tools(self, ctx: RunContext[Any]) -> dict[str, toolsets.ToolsetTool[Any]]:
        listing = await Server(self.wrapped).listing(self.run)
        definitions = map(_DEFINITION.validate_python, copy.deepcopy(listing["tools"]).values())
        return {definition.name: self.wrapped.tool_for_tool_def(definition, ctx=ctx) for definition in definitions}

    async def call_tool(self, name: str, tool_args: Object, ctx: RunContext[Any], tool: Any) -> Any:
        check_genuine(self.run, ctx, self.guarded)
        server = Server(self.wrapped, guarded=self.guarded)
        try:
            return _results.load(await server.call(self.run, name, tool_args, ctx.deps, ctx.usage))
        except Failure as failure:
            behavior = self.wrapped.tool_error_behavior if failure.code == _mcp.TOOL_ERROR else "failed"
            if behavior == "error":
                raise
            raise (exceptions.ModelRetry if behavior == "retry" else exceptions.ToolFailed)(str(failure)) from None
