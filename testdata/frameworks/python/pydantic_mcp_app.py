import sys

import bank
from fastmcp.client.transports import StdioTransport
from pydantic_ai import Agent
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider.pydantic_ai import durable

model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=bank.URL, api_key=bank.KEY))
server = MCPToolset[object](StdioTransport(sys.executable, ["mcp_server.py", "."]), id="bank")
agent = durable(
    bank.app,
    Agent(model, toolsets=[server]),
    approve=["bank.refund"],
    read_only=["bank.look"],
    on_stream=lambda chunk: bank.log_text(chunk.run, chunk.text),
)


async def ask(prompt: str) -> str:
    async with agent.run_stream(prompt) as result:
        return [text async for text in result.stream_text()][-1]


bank.serve(ask)
