"""The agent of pydantic_app without Postrider, as a baseline. It answers the lines of its stdin concurrently."""

import asyncio
import os
import sys

from pydantic_ai import Agent, Tool
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider


def unused(order: str) -> str:
    return order


agent = Agent(
    OpenAIChatModel("test", provider=OpenAIProvider(base_url=os.environ["MODEL_URL"], api_key="secret-key")),
    instructions="You work for a shop.",
    tools=[Tool(unused, name=name) for name in ("look", "pay", "refund")],
    model_settings={"temperature": 0, "extra_body": {"max_tokens": 80}},
)


async def answer(prompt: str) -> None:
    print((await agent.run(prompt)).output, flush=True)


async def main() -> None:
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with asyncio.TaskGroup() as group:
        async for line in lines:
            group.create_task(answer(line.decode().strip()))


asyncio.run(main())
