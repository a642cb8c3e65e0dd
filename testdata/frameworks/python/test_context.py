"""How both Python adapters carry deps or a context to a tool, and its changes back."""

import asyncio
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

import pydantic_ai
import pytest
from pydantic import BaseModel
from test_both import Customer, OpenAI, Pydantic

from postrider import Failure, Paused

pytestmark = pytest.mark.parametrize("kind", [Pydantic, OpenAI])


@dataclass(frozen=True, slots=True)
class Frozen:
    value: Any


class Session(BaseModel):
    value: Any = None
    _role: str = "guest"


class Database:
    balance = 123


def agent_of(scene, kind, action, **options):
    """Returns an agent with the tools one and two, which apply the action to the context."""

    def one(ctx: kind.Context):
        return action(ctx.deps if kind is Pydantic else ctx.context)

    def two(ctx: kind.Context):
        return one(ctx)

    return kind(scene.app, one, two, **options)


ONE, BOTH = {"one": {}}, {"one": {}, "two": {}}


@pytest.mark.parametrize("runs", [1, 2])
def test_parallel_calls_spend_a_budget_once(scene, kind, runs):
    def spend(deps):
        if deps.value["budget"] >= 80:
            deps.value["budget"] -= 80
            paid.append(80)

    async def body(ctx):
        wallet = {"budget": 100}
        await asyncio.gather(*[agent.ask(ctx, Frozen(wallet)) for _ in range(runs)])
        return wallet

    paid, agent = [], agent_of(scene, kind, spend)
    assert (scene.run(body, *[BOTH] * runs, "ok", "ok").result("r"), paid) == ({"budget": 20}, [80])


@pytest.mark.parametrize(("value", "calls"), [((1,), ["two"]), ([1], [])])
def test_only_a_mutable_context_makes_calls_wait(scene, kind, value, calls):
    agent = agent_of(scene, kind, repr, approve=["one"])
    sim = scene.run(lambda ctx: agent.ask(ctx, Frozen(value)), BOTH)
    sim.cancel("r")
    assert (sim.calls, sim.status("r")) == (calls, "failed")


@pytest.mark.parametrize("size", [1, 40_000])
def test_a_failed_tool_keeps_its_changes_or_stops_the_agent(scene, kind, size):
    def book(customer):
        customer.seats.append("x" * size)
        raise (pydantic_ai.ModelRetry if kind is Pydantic else Failure)("taken")

    async def body(ctx):
        await agent.ask(ctx, Customer("c1", seats := []))
        return seats

    agent = agent_of(scene, kind, book)
    sim = scene.run(body, BOTH)
    assert sim.result("r") == ["x", "x"] if size == 1 else "32 KiB" in sim.error("r")


def test_instructions_change_the_context_but_not_a_replaced_object(scene, kind):
    def instructions(ctx, agent=None):
        session = ctx.deps if kind is Pydantic else ctx.context
        session.value, session._role = Customer("ann"), session._role + "+"
        return "be brief"

    guest = Customer("guest")
    agent = agent_of(scene, kind, lambda s: f"{s.value.name} {s._role}", settings={"instructions": instructions})
    sim = scene.run(lambda ctx: agent.ask(ctx, Session(value=guest)), *[ONE] * 4)
    assert (sim.result("r"), guest.name) == ("ann guest++++", "guest")


def test_values_keep_their_types_and_identities(scene, kind):
    def create():
        ann = Customer("ann")
        return {"z": [Customer("bob"), ann], "a": ann, "tags": {1}, 7: (date(2030, 1, 1), Decimal("1.10")), "old": 1}

    def change(deps):
        del deps["z"][0], deps["old"]
        deps["z"][0].name = repr(deps[7])
        deps["tags"].add(2)
        deps["new"] = {"postrider/ref": Session(value=deps["a"].name)}
        return "ok"

    async def body(ctx):
        await agent.ask(ctx, deps := create())
        return repr(deps), deps["a"] is deps["z"][0]

    agent = agent_of(scene, kind, change)
    change(expected := create())
    assert list(scene.run(body, ONE).result("r")) == [repr(expected), True]


def test_a_field_can_be_shared(scene, kind):
    agent = agent_of(scene, kind, lambda deps: deps.value.balance, shared=[db := Database()])
    assert scene.run(lambda ctx: agent.ask(ctx, Frozen(db)), ONE).result("r") == "123"


def test_another_client_is_refused_before_the_first_request(scene, kind):
    agent = agent_of(scene, kind, repr, shared=Database())
    with pytest.raises(Paused, match=r"Database in Frozen\.value.*shared="):
        scene.run(lambda ctx: agent.ask(ctx, Frozen(Database())))
    assert not scene.requests


def test_a_context_that_no_tool_takes_may_be_anything(scene, kind):
    def instructions(ctx, agent=None):
        (ctx.deps if kind is Pydantic else ctx.context).balance += 1
        return "be brief"

    async def body(ctx):
        deps = Database()
        deps.client = object()
        await agent.ask(ctx, deps)
        return deps.balance

    agent = kind(scene.app, settings={"instructions": instructions})
    assert scene.run(body).result("r") == 124


def test_the_order_of_fields_may_differ_in_a_replay(scene, kind):
    async def body(ctx):
        await agent.ask(ctx, deps := {name: [] for name in names})
        await ctx.receive("end")
        return deps

    names, agent = ["a", "b"], agent_of(scene, kind, lambda deps: deps["a"].append(1))
    sim = scene.run(body, ONE, "ok")
    names.reverse()
    sim.send("support", "r", "end")
    assert sim.result("r") == {"a": [1], "b": []}
