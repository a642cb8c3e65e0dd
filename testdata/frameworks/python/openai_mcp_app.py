import sys
from typing import Any

import bank
from agents import Agent, OpenAIChatCompletionsModel, Runner
from agents.mcp import MCPServerStdio
from openai import AsyncOpenAI

from postrider.openai_agents import durable

model = OpenAIChatCompletionsModel("test", AsyncOpenAI(base_url=bank.URL, api_key=bank.KEY))
server = MCPServerStdio(
    {"command": sys.executable, "args": ["mcp_server.py", "."]}, name="bank", client_session_timeout_seconds=60
)
agent = durable(
    bank.app,
    Agent("support", model=model, mcp_servers=[server]),
    approve=["bank.refund"],
    read_only=["bank.look"],
    on_stream=lambda chunk: bank.log_text(chunk.run, chunk.text),
)


def with_plain_results(request: Any) -> Any:
    """The model server takes no list of parts."""
    items = request.model_data.input
    request.model_data.input = [
        {**item, "output": item["output"][0]["text"]} if "output" in item else item for item in items
    ]
    return request.model_data


async def ask(prompt: str) -> object:
    result = Runner.run_streamed(agent, prompt, run_config={"call_model_input_filter": with_plain_results})
    async for _ in result.stream_events():
        pass
    return result.final_output


bank.serve(ask)
