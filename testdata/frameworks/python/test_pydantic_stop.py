"""A user stops an agent of Pydantic AI with its cancellation token."""

import asyncio
import threading

import pytest
from pydantic_ai import Agent, CancellationToken, ModelMessagesTypeAdapter, RunCancelled
from pydantic_ai.capabilities import Hooks
from pydantic_ai.models.function import FunctionModel
from test_pydantic_approvals import by_iter, by_run, by_run_stream

from postrider import Uncertain
from postrider.pydantic_ai import durable

METHODS = pytest.mark.parametrize("method", [by_run, by_run_stream, by_iter])


class Shop:
    def __init__(self, scene, method, model="openai-chat:test", **options):
        self.scene, self.method, self.done = scene, method, []

        def look() -> str:
            self.done.append("look")
            return "in stock"

        def pay(outcome: str = "ok") -> str:
            self.done.append("pay")
            if outcome == "lost":
                raise ConnectionError("no answer")
            return "paid"

        self.agent = durable(scene.app, Agent(model, tools=[look, pay]), **options)

    async def body(self, ctx):
        """After a stop, it passes the history to an operation, whose checksum each replay compares, and continues."""
        token = CancellationToken()

        async def stop():
            await ctx.receive("stop")
            token.cancel()

        stopper = asyncio.create_task(stop())
        try:
            return (await self.method(self.agent, "hello", cancellation_token=token))[0]
        except RunCancelled as stopped:
            history = await ctx.run(
                lambda text: text, ModelMessagesTypeAdapter.dump_json(stopped.all_messages()).decode()
            )
        finally:
            stopper.cancel()

        ctx.status("stopped")
        await ctx.receive("continue")
        return (await self.agent.run("go on", message_history=ModelMessagesTypeAdapter.validate_json(history))).output

    def results(self):
        """Returns the results of tools that the model gets when the chat continues."""
        assert self.sim.progress("r") == "stopped"
        self.sim.send("support", "r", "continue")
        assert self.sim.result("r") == "go on"
        return [m["content"] for m in self.scene.requests[-1]["messages"] if m["role"] == "tool"]

    def start(self, *replies, **options):
        self.sim = self.scene.run(self.body, *replies, concurrent=True, **options)
        return self.sim


@METHODS
def test_a_stop_withdraws_an_approval_and_keeps_a_finished_call(scene, method):
    shop = Shop(scene, method, approve=["pay"])
    sim = shop.start({"look": {}, "pay": {}})
    sim.send("support", "r", "stop")
    assert (sim.awaiting_approval, len(scene.requests)) == ([], 1)

    looked, paid = shop.results()
    assert (looked, "interrupted" in paid, shop.done) == ("in stock", True, ["look"])


@METHODS
def test_a_stop_waits_for_a_started_call_and_keeps_its_result(scene, method):
    shop = Shop(scene, method)
    sim = shop.start({"pay": {"outcome": "lost"}})
    sim.send("support", "r", "stop")
    assert sim.progress("r") is None

    sim.resolve("pay", "paid late")
    assert len(scene.requests) == 1
    assert (shop.results(), shop.done) == (["paid late"], ["pay"])


@METHODS
def test_a_stop_ends_the_wait_for_a_model(scene, method):
    shop = Shop(scene, method)
    sim = shop.start({"pay": {}}, 503)
    sim.send("support", "r", "stop")
    sim.advance("1h")
    assert len(scene.requests) == 2
    assert (shop.results(), shop.done) == (["paid"], ["pay"])


@METHODS
def test_a_stop_interrupts_a_request(scene, method):
    arrived = threading.Event()

    async def hang(*_):
        arrived.set()
        await asyncio.Event().wait()

    async def stream(*_):
        yield await hang()

    shop = Shop(scene, method, model=FunctionModel(hang, stream_function=stream))
    sim = shop.start(function_wait="10ms")
    assert arrived.wait(60)
    sim.send("support", "r", "stop")
    assert "run model_" not in str(sim.state("r")["waiting"])


@METHODS
def test_a_stop_does_not_hide_an_uncertain_call(scene, method):
    token = None

    def look() -> str:
        return "in stock"

    def pay() -> str:
        raise ConnectionError("no answer")

    async def stop(ctx, *, result, **_):  # after the result of look, and before that of pay
        token.cancel()
        return result

    async def body(ctx):
        nonlocal token
        token = CancellationToken()
        try:
            await method(agent, "hello", cancellation_token=token)
        except Uncertain:
            return f"uncertain after the stop: {token.cancelled}"

    agent = Agent("openai-chat:test", tools=[look, pay], capabilities=[Hooks(after_tool_execute=stop)])
    agent = durable(scene.app, agent, replayed=["Hooks"])
    assert scene.run(body, {"look": {}, "pay": {}}, unattended=True).result("r") == "uncertain after the stop: True"


@METHODS
def test_a_stop_before_the_start_makes_no_request(scene, method):
    shop = Shop(scene, method)

    async def body(ctx):
        token = CancellationToken()
        token.cancel()
        try:
            await method(shop.agent, "hello", cancellation_token=token)
        except RunCancelled:
            return "stopped"

    assert (scene.run(body).result("r"), scene.requests) == ("stopped", [])
