import asyncio
import base64
import os

import heap
from agents import Agent, OpenAIChatCompletionsModel, Runner, ToolOutputImage, function_tool
from openai import AsyncOpenAI

from postrider.openai_agents import durable


def scan() -> ToolOutputImage:
    return ToolOutputImage(image_url="data:image/png;base64," + base64.b64encode(os.urandom(20_000)).decode())


model = OpenAIChatCompletionsModel("test", AsyncOpenAI(base_url=heap.URL, api_key="key"))
tools = [*map(function_tool, (heap.pay, heap.refund, scan)), function_tool(heap.order, needs_approval=True)]
agent = durable(heap.app, Agent("chat", model=model, tools=tools), **heap.OPTIONS)


async def ask(prompt, streamed, on_stop):
    async def run(input):
        if not streamed:  # only a stream has the method cancel
            task = asyncio.create_task(Runner.run(agent, input))
            on_stop(task.cancel)
            await asyncio.wait([task])
            return None if task.cancelled() else task.result()

        result = Runner.run_streamed(agent, input)
        on_stop(result.cancel)
        async for _ in result.stream_events():
            pass
        return result

    result = await run(prompt)
    if result and result.interruptions:
        state = result.to_state()
        state.approve(state.get_interruptions()[0])
        result = await run(state)
    return (result and result.final_output) or "stopped"


heap.serve(ask)
