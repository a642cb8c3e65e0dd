from agents import Agent, OpenAIChatCompletionsModel, RunContextWrapper, Runner, function_tool
from bank import BANK, URL, Session, app, pay, serve
from openai import AsyncOpenAI

from postrider.openai_agents import durable


def look(ctx: RunContextWrapper[Session], order: str) -> str:
    return ctx.context.perform("look", order)


def refund(ctx: RunContextWrapper[Session], order: str) -> str:
    return ctx.context.perform("refund", order)


def instructions(ctx: RunContextWrapper[Session], _: Agent[Session]) -> str:
    return f"Refund at most {ctx.context.limit}."


original = Agent(
    "support",
    model=OpenAIChatCompletionsModel("test", AsyncOpenAI(base_url=URL, api_key="secret-key")),
    instructions=instructions,
    tools=[function_tool(look), function_tool(pay), function_tool(refund)],
)
agent = durable(app, original, approve=["refund"], approval_timeout="1000h", shared=BANK)


async def ask(prompt: str, session: Session) -> object:
    return (await Runner.run(agent, prompt, context=session)).final_output


serve(ask)
