"""A chat with one run for each turn, whose user approves refunds. The history comes from the client."""

import json
from typing import Any

import bank
from pydantic_ai import Agent, DeferredToolRequests, DeferredToolResults, ModelMessagesTypeAdapter, Tool
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider import Workflow
from postrider.pydantic_ai import durable

model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=bank.URL, api_key=bank.KEY))
original = Agent(model, tools=[Tool(bank.refund, requires_approval=True)], output_type=[str, DeferredToolRequests])
agent = durable(bank.app, original, user_approvals=True)


@bank.app.workflow
async def ask(ctx: Workflow, prompt: str) -> Any:
    return json.loads((await agent.run(prompt)).all_messages_json())


@bank.app.workflow
async def approve(ctx: Workflow, messages: Any) -> Any:
    history = ModelMessagesTypeAdapter.validate_python(messages)
    results = DeferredToolResults(approvals={part["tool_call_id"]: True for part in messages[-1]["parts"]})
    return (await agent.run(message_history=history, deferred_tool_results=results)).output


bank.app.main()
