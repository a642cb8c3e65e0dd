import bank
from agents import Agent, OpenAIChatCompletionsModel, Runner, function_tool
from openai import AsyncOpenAI

from postrider.openai_agents import durable

model = OpenAIChatCompletionsModel("test", AsyncOpenAI(base_url=bank.URL, api_key=bank.KEY))
agent = Agent("support", model=model, tools=[function_tool(f) for f in (bank.look, bank.pay, bank.refund)])
agent = durable(bank.app, agent, approve=["refund"])


async def ask(prompt: str) -> object:
    return (await Runner.run(agent, prompt, max_turns=30)).final_output


bank.serve(ask)
