"""The MCP servers of the OpenAI Agents SDK. This module is imported on first use, because it needs much memory."""

import base64
import contextlib
import copy
import json
import re
from collections.abc import AsyncIterator
from typing import Any

from agents import RunContextWrapper
from mcp.types import CallToolResult, TextContent, Tool

from ..._agents.tool import Call
from ..._base.errors import Failure
from ..._base.json import Object
from .. import mcp as _mcp
from ..files import store
from ..tools import Options
from .history import note_output
from .run import current_run

_DEFAULT_NAME = re.compile("(stdio|sse|streamable_http): ")  # the rest varies with the machine, and may have a secret


class Server(_mcp.Server):
    """The context of a call is its _meta."""

    def __init__(self, server: Any, agent: Any, options: Options) -> None:
        self._files = options.files
        policy = agent.mcp_config.get("tool_needs_approval") or server._needs_approval_policy
        guarded = policy if isinstance(policy, dict) else {"*": policy}
        name = None if _DEFAULT_NAME.match(server.name) else server.name
        super().__init__(server, name, takes_context=True, approve=[tool for tool in guarded if guarded[tool]])

    @contextlib.asynccontextmanager
    async def connected(self) -> AsyncIterator[Any]:
        client = copy.copy(self.original)
        client.exit_stack = contextlib.AsyncExitStack()
        client.max_retry_attempts, client.cache_tools_list, client.tool_filter = 0, False, None

        try:
            await client.connect()
            yield client
        finally:
            await client.cleanup()

    async def list_tools(self, client: Any) -> Object:
        return {"tools": {tool.name: _dump(tool) for tool in await client.list_tools()}}

    def wrap_context(self, context: Any, call: Call) -> Any:
        return RunContextWrapper(context)

    async def call_tool(self, client: Any, description: Object, arguments: Object, ctx: Any) -> Any:
        # The client would raise the same class as for a lost connection.
        if missing := set(description["inputSchema"].get("required") or ()) - arguments.keys():
            raise Failure(f"invalid arguments: {min(missing)} is missing")

        meta = {"meta": ctx.context} if ctx.context else {}
        result = _dump(await client.call_tool(description["name"], arguments, **meta))
        if result.get("isError"):
            raise _mcp.reported("\n".join(block.get("text", "") for block in result["content"]))

        for block in result["content"]:
            if self._files is not None and block["type"] == "image":
                block["data"] = store(self._files, base64.b64decode(block["data"]), block["mimeType"])
        return result

    def stand_in(self, options: Options) -> Any:
        """Returns the copy that takes the server's place in the workflow, and never connects."""

        async def list_tools(run_context: Any = None, agent: Any = None) -> Any:
            tools = [*map(Tool.model_validate, (await self.listing(current_run()))["tools"].values())]
            if getattr(self.original, "tool_filter", None) is None:
                return tools
            return await self.original._apply_tool_filter(tools, run_context, agent)

        async def call_tool(tool_name: str, arguments: Any, meta: Any = None) -> CallToolResult:
            result = await self._result(tool_name, arguments or {}, meta)
            note_output("\n".join(getattr(block, "text", f"[{block.type}]") for block in result.content))
            return result

        server = copy.copy(self.original)
        server.list_tools, server.call_tool = list_tools, call_tool
        if not options.user_approvals:
            server._needs_approval_policy = False  # the node asks for approvals
        return server

    async def _result(self, name: str, arguments: Object, meta: Any) -> CallToolResult:
        try:
            result = await self.call(current_run(), name, arguments, meta, None)
        except Failure as failure:
            return _text_result(f"error: {failure}", isError=True)

        with contextlib.suppress(ValueError):
            return CallToolResult.model_validate(result)
        return _text_result(result if isinstance(result, str) else json.dumps(result))  # from an operator or a fake


def _dump(value: Any) -> Any:
    return value.model_dump(mode="json", by_alias=True, exclude_none=True)


def _text_result(text: str, **fields: Any) -> CallToolResult:
    return CallToolResult(content=[TextContent(type="text", text=text)], **fields)
