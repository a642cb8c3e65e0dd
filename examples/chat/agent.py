"""The agent, with its model and its tools. Replace this file's shop with your own."""

import os
from typing import Annotated

from pydantic import Field
from pydantic_ai import Agent, FunctionToolset
from pydantic_ai.models import Model
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import scripted
from postrider import current_call


def choose_model() -> Model:
    if "MODEL_URL" not in os.environ:
        return scripted.model

    # Without a key of its own, the provider would send OPENAI_API_KEY to this server.
    provider = OpenAIProvider(base_url=os.environ["MODEL_URL"], api_key=os.environ.get("MODEL_KEY") or "none")
    return OpenAIChatModel(os.environ["MODEL"], provider=provider, settings={"timeout": 120})


def refund(order: Annotated[str, Field(pattern=r"^\w{1,20}$")], euros: Annotated[int, Field(gt=0, le=10_000)]) -> str:
    """Refunds an amount for an order."""
    with open("refunds.log", "a") as bank:  # stands in for the bank
        print(order, euros, current_call().key, file=bank)
    return f"Refunded {euros} euros for order {order}."


refunds = FunctionToolset[None]([refund]).approval_required(lambda ctx, tool, arguments: arguments["euros"] > 50)
agent = Agent(choose_model(), instructions="You work for a shop. Answer in plain text.", toolsets=[refunds])
