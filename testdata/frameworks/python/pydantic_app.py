import bank
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

from postrider.pydantic_ai import durable

model = OpenAIChatModel("test", provider=OpenAIProvider(base_url=bank.URL, api_key=bank.KEY))
original = Agent(
    model,
    instructions="You work for a shop.",
    tools=[bank.look, bank.pay, bank.refund],
    model_settings={"temperature": 0, "extra_body": {"max_tokens": 80}},
)
agent = durable(bank.app, original, approve=["refund"])


async def ask(prompt: str) -> str:
    return (await agent.run(prompt)).output


bank.serve(ask)
