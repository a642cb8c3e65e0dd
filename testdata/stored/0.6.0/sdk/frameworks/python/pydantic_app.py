import sys

from bank import BANK, URL, Session, app, log_stream, pay, serve, transfer
from fastmcp.client.transports import StdioTransport
from pydantic_ai import Agent, DeferredToolRequests, DeferredToolResults, RunContext, Tool
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider import Workflow
from postrider.pydantic_ai import durable


def look(ctx: RunContext[Session], order: str) -> str:
    return ctx.deps.perform("look", order)


def refund(ctx: RunContext[Session], order: str) -> str:
    return ctx.deps.perform("refund", order)


def instructions(ctx: RunContext[Session]) -> str:
    return f"Refund at most {ctx.deps.limit}."


model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=URL, api_key="secret-key"))
server = MCPToolset[Session](StdioTransport(sys.executable, ["auditor.py"]), id="auditor")
original = Agent(model, deps_type=Session, instructions=instructions, tools=[look, pay, refund], toolsets=[server])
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
    return (await agent.run(prompt, deps=session)).output


async def stream(prompt: str, session: Session) -> object:
    async with agent.run_stream(prompt, deps=session) as result:
        return await result.get_output()


teller = Agent(
    model, name="teller", tools=[Tool(transfer, requires_approval=True)], output_type=[str, DeferredToolRequests]
)
confirming = durable(app, teller, user_approvals=True, approval_timeout="500000h")


@app.workflow
async def chat(ctx: Workflow, prompt: str) -> object:
    result = await confirming.run(prompt)
    while isinstance(result.output, DeferredToolRequests):
        approved = await ctx.receive("decision", bool)
        results = DeferredToolResults(approvals={call.tool_call_id: approved for call in result.output.approvals})
        result = await confirming.run(message_history=result.all_messages(), deferred_tool_results=results)
    return result.output


serve(ask, stream)
