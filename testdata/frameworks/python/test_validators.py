"""Validators in the durable agents."""

from dataclasses import dataclass
from typing import Annotated

import pytest
from pydantic import AfterValidator
from test_both import OpenAI, Pydantic

from postrider import App

conversions = []


@dataclass
class Price:
    amount: int

    def __post_init__(self):
        conversions.append(self.amount)
        self.amount *= 100


@pytest.fixture(params=[Pydantic, OpenAI])
def framework(request, scene):
    scene.app = App()
    conversions.clear()
    return request.param


@pytest.mark.parametrize("declared", [False, True])
def test_the_models_arguments_are_converted_and_the_result_is_not(scene, framework, declared):
    def pay(amount: Annotated[int, AfterValidator(lambda dozens: dozens * 12)]) -> Price:
        return Price(amount)

    agent = framework(scene.app, scene.app.tool(pay) if declared else pay)
    sim = scene.run(agent.ask, {"pay": {"amount": 1}})
    assert (sim.result("r"), conversions) == ("Price(amount=1200)" if framework is OpenAI else '{"amount":1200}', [12])


def test_the_context_arrives_as_it_was_sent(scene, framework):
    def look(ctx: framework.Context[Price]) -> int:
        return (ctx.context if framework is OpenAI else ctx.deps).amount

    agent, price = framework(scene.app, look), Price(3)
    sim = scene.run(lambda ctx: agent.ask(ctx, price), {"look": {}})
    assert (sim.result("r"), conversions) == ("300", [3])
