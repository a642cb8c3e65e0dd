from bank import BANK, URL, Session, app, pay, serve
from pydantic_ai import Agent, RunContext
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider.pydantic_ai import durable


def look(ctx: RunContext[Session], order: str) -> str:
    return ctx.deps.perform("look", order)


def refund(ctx: RunContext[Session], order: str) -> str:
    return ctx.deps.perform("refund", order)


def instructions(ctx: RunContext[Session]) -> str:
    return f"Refund at most {ctx.deps.limit}."


model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=URL, api_key="secret-key"))
original = Agent(model, deps_type=Session, instructions=instructions, tools=[look, pay, refund])
agent = durable(app, original, approve=["refund"], approval_timeout="1000h", shared=BANK)


async def ask(prompt: str, session: Session) -> object:
    return (await agent.run(prompt, deps=session)).output


serve(ask)
