import os

import heap
from pydantic_ai import Agent, BinaryContent, CancellationToken, DeferredToolRequests, RunCancelled, Tool
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider.pydantic_ai import durable


def scan() -> BinaryContent:
    return BinaryContent(os.urandom(20_000), media_type="image/png")


model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=heap.URL, api_key="key"))
tools = [heap.pay, heap.refund, scan, Tool(heap.order, requires_approval=True)]
agent = durable(heap.app, Agent(model, tools=tools, output_type=[str, DeferredToolRequests]), **heap.OPTIONS)


async def ask(prompt, streamed, on_stop):
    async def run(*args, **kwargs):
        if not streamed:
            return await agent.run(*args, cancellation_token=token, **kwargs)
        async with agent.run_stream_events(*args, cancellation_token=token, **kwargs) as events:
            return [event async for event in events][-1].result

    token = CancellationToken()
    on_stop(token.cancel)
    try:
        result = await run(prompt)
    except RunCancelled:
        return "stopped"

    if isinstance(result.output, DeferredToolRequests):
        decisions = result.output.build_results(approve_all=True)
        result = await run(message_history=result.all_messages(), deferred_tool_results=decisions)
    return result.output


heap.serve(ask)
