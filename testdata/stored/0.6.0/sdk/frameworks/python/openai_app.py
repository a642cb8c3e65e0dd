import sys
from typing import Any

from agents import Agent, OpenAIChatCompletionsModel, RunConfig, RunContextWrapper, Runner, function_tool
from agents.mcp import MCPServerStdio
from bank import BANK, URL, Session, app, log_stream, pay, serve, transfer
from openai import AsyncOpenAI

from postrider import Workflow
from postrider.openai_agents import durable


def look(ctx: RunContextWrapper[Session], order: str) -> str:
    return ctx.context.perform("look", order)


def refund(ctx: RunContextWrapper[Session], order: str) -> str:
    return ctx.context.perform("refund", order)


def instructions(ctx: RunContextWrapper[Session], _: Agent[Session]) -> str:
    return f"Refund at most {ctx.context.limit}."


server = MCPServerStdio(
    {"command": sys.executable, "args": ["auditor.py"]}, name="auditor", client_session_timeout_seconds=60
)
original = Agent(
    "support",
    model=OpenAIChatCompletionsModel("test", AsyncOpenAI(base_url=URL, api_key="secret-key")),
    instructions=instructions,
    tools=[function_tool(look), function_tool(pay), function_tool(refund)],
    mcp_servers=[server],
)
agent = durable(
    app,
    original,
    approve=["refund"],
    read_only=["look"],
    approval_timeout="1000h",
    shared=BANK,
    on_stream=log_stream,
)


async def ask(prompt: str, session: Session) -> object:
    return (await Runner.run(agent, prompt, context=session)).final_output


def with_plain_results(request: Any) -> Any:
    """The model server takes no list of parts."""
    request.model_data.input = [
        {**item, "output": item["output"][0]["text"]} if isinstance(item.get("output"), list) else item
        for item in request.model_data.input
    ]
    return request.model_data


async def stream(prompt: str, session: Session) -> object:
    config = RunConfig(call_model_input_filter=with_plain_results)
    result = Runner.run_streamed(agent, prompt, context=session, run_config=config)
    async for _ in result.stream_events():
        pass
    return result.final_output


teller = Agent[None]("teller", model=original.model, tools=[function_tool(transfer, needs_approval=True)])
confirming = durable(app, teller, user_approvals=True, approval_timeout="500000h")


@app.workflow
async def chat(ctx: Workflow, prompt: str) -> object:
    result = await Runner.run(confirming, prompt)
    while result.interruptions:
        state, approved = result.to_state(), await ctx.receive("decision", bool)
        for item in state.get_interruptions():
            state.approve(item) if approved else state.reject(item)
        result = await Runner.run(confirming, state)
    return result.final_output


serve(ask, stream)
