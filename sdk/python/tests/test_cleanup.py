"""Cleanup in finally, with asyncio and with devices. testdata/sdk/scripted/cleanup.json has the shared rules."""

import asyncio
import contextlib

import pytest
from conftest import Shop

from postrider import App, Cancelled, Failure, Sim
from postrider._workflow._runtime import cleanup

pytestmark = pytest.mark.usefixtures("compared")


def act(ctx, what, **options):
    return ctx.call("held" if what.startswith("held") else "act", what=what, **options)


async def bill(ctx):
    await act(ctx, "read")
    ctx.publish("valve", "CLOSE")
    await act(ctx, "bill")


async def in_finally(ctx):
    try:
        await act(ctx, "lose")
        await act(ctx, "ship")
    finally:
        await ctx.gather(bill(ctx))


async def in_aexit(ctx):
    class Session:
        async def __aenter__(self):
            pass

        async def __aexit__(self, *_):
            await asyncio.create_task(bill(ctx))

    async with Session():
        await act(ctx, "lose")
        await act(ctx, "ship")


async def in_callback(ctx):
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(ctx.call, "act", what="bill")
        stack.callback(ctx.publish, "valve", "CLOSE")
        stack.push_async_callback(act, ctx, "read")
        await act(ctx, "lose")
        await act(ctx, "ship")


@pytest.mark.parametrize("session", [in_finally, in_aexit, in_callback])
def test_finally_calls_and_publishes_after_a_cancellation(session):
    async def flow(ctx):
        ctx.undo("act", what="undo")
        await session(ctx)

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    shop.sim.resolve("act")
    assert (shop.log, shop.published) == (["lose", "read", "bill", "undo"], ["CLOSE"])
    assert shop.events("not_called") == [{"operation": "call act"}]


def test_a_callback_of_an_exit_stack_acts_after_the_started_call_of_a_cancelled_branch():
    async def water(ctx):
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(act, ctx, "close")
            await act(ctx, "lose")
        await act(ctx, "ship")

    async def flow(ctx):
        await ctx.gather(water(ctx), ctx.receive("never", timeout="1s"))

    shop = Shop(flow).start()
    shop.sim.advance("1s")
    shop.sim.resolve("act")
    assert (shop.log, shop.sim.status("r")) == (["lose", "close"], "failed")


def test_a_cancellation_keeps_the_calls_and_retries_of_finally_but_not_its_waits():
    async def flow(ctx):
        try:
            act(ctx, "held ship")
        finally:
            with contextlib.suppress(Failure):
                await act(ctx, "refuse", retry=1)
            await act(ctx, "held bill")
            await ctx.receive("never")

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    shop.sim.advance("1s")
    shop.sim.cancel("r")
    shop.sim.approve("held")
    assert (shop.log, shop.sim.status("r")) == (["refuse", "refuse", "held bill"], "failed")


def test_a_function_that_finally_cannot_run_is_reported():
    async def flow(ctx):
        try:
            await ctx.receive("never")
        finally:
            await ctx.run(dict)

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    assert shop.events("not_called") == [{"operation": "run dict"}]


def test_except_makes_no_call_after_a_cancellation():
    async def flow(ctx):
        try:
            await ctx.sleep("1h")
        except Cancelled:
            await act(ctx, "bill")

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    assert (shop.log, shop.sim.status("r")) == ([], "failed")


def test_a_stored_run_whose_finally_was_refused_continues(monkeypatch):
    async def flow(ctx):
        ctx.undo("held", what="undo")
        await in_finally(ctx)

    with monkeypatch.context() as earlier:
        earlier.setattr(cleanup, "is_in_finally", lambda _: False)
        shop = Shop(flow).start()
        shop.sim.cancel("r")
        shop.sim.resolve("act")

    shop.sim.deploy(shop.build(flow))
    shop.sim.approve("held")
    assert (shop.log, shop.events("aborted")) == (["lose", "undo"], [])


def test_only_a_timeout_inside_a_block_interrupts_it():
    async def flow(ctx):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                async with ctx.cleanup():
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(ctx.receive("never"), 60)
                    await act(ctx, "held bill")
                await act(ctx, "held ship")

    shop = Shop(flow).start()
    shop.sim.advance("1m")
    shop.sim.approve("held")
    assert (shop.log, shop.sim.status("r")) == (["held bill"], "done")


def test_a_task_group_inside_a_block_interrupts_its_body():
    async def flow(ctx):
        async with ctx.cleanup():
            with contextlib.suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(act(ctx, "refuse"))
                    await ctx.receive("never")
        await act(ctx, "ship")

    assert Shop(flow).start().log == ["refuse", "ship"]


@pytest.mark.parametrize("end", ["return", "fail", "group"])
def test_a_task_finishes_its_block(end):
    async def clean(ctx):
        async with ctx.cleanup():
            await asyncio.gather(asyncio.sleep(60), ctx.receive("go"))
            await act(ctx, "bill")
        await ctx.sleep("1h")

    async def flow(ctx):
        group = asyncio.TaskGroup()
        async with group if end == "group" else contextlib.nullcontext(asyncio) as starter:
            starter.create_task(clean(ctx))
            await act(ctx, "ship" if end == "return" else "refuse")

    shop = Shop(flow).start()
    shop.sim.advance("1m")
    shop.sim.send("flow", "r", "go")
    assert (shop.log[1:], shop.sim.status("r")) == (["bill"], "done" if end == "return" else "failed")


@pytest.mark.parametrize("explicit", [True, False])
def test_holds_end_before_the_cleanup_and_locks_after_it(explicit):
    app, seen = App(), []
    relays = app.devices("relay", ["contactor", "door"], command="{}/set", report="{}/state", rest="OFF")

    def states():
        return {message.topic: message.payload for message in sim.messages}

    @app.tool
    def read_meter():
        seen.append(states())

    @app.workflow
    async def session(ctx):
        relays.hold(ctx, "contactor", "ON", "8h")
        relays.hold(ctx, "door", "OFF", "8h", lock=True)
        try:
            await ctx.receive("unplugged")
        finally:
            async with ctx.cleanup() if explicit else contextlib.nullcontext():
                await ctx.call(read_meter)

    @app.workflow
    async def opener(ctx):
        relays.hold(ctx, "door", "ON", "1h")

    sim = Sim(app)
    sim.send("session", "r", "start")
    sim.send("opener", "o", "start")
    sim.cancel("r")
    assert seen == [{"contactor/set": "OFF", "door/set": "OFF"}]
    assert (states()["door/set"], sim.status("r"), sim.dead_letters) == ("ON", "failed", [])
