"""A workflow that has failed or was cancelled takes no further forward action."""

import contextlib

import pytest
from conftest import Shop

from postrider import Cancelled, Paused, Timeout


@pytest.mark.parametrize("operation", ["publish goods", "send depot@hq pack"])
def test_nothing_is_sent_after_a_call_that_outlasts_the_cancellation(operation):
    async def flow(ctx):
        try:
            await ctx.call("act", what="lose charge")
            ctx.undo("held", what="refund")
            ctx.publish("goods", "out") if "goods" in operation else ctx.send("depot@hq", "d", "pack")
        finally:
            ctx.publish("door", "closed")

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    shop.sim.resolve("act")
    shop.sim.approve("held")
    assert (shop.log, shop.published, shop.sim.commands) == (["lose charge", "refund"], ["closed"], [])
    assert (shop.events("not_sent"), shop.events("aborted")) == ([{"operation": operation}], [])


def test_finally_publishes_if_the_undo_list_is_empty():
    async def flow(ctx):
        try:
            await ctx.call("act", what="lose")
        finally:
            ctx.publish("valve", "CLOSE")

    shop = Shop(flow).start()
    shop.sim.cancel("r")
    shop.sim.resolve("act")
    assert shop.published == ["CLOSE"]


@pytest.mark.parametrize("stop", [lambda sim: sim.cancel("r"), lambda sim: sim.advance("1m")])
def test_only_a_branch_that_has_seen_cancelled_publishes(stop):
    async def flow(ctx):
        async def water():
            try:
                await ctx.sleep("1h")
            finally:
                ctx.publish("valve", "CLOSE")

        async def sell():
            await ctx.call("act", what="lose charge")
            ctx.publish("goods", "out")

        ctx.undo("act", what="refund")
        ctx.gather(water(), sell())
        await ctx.receive("go", timeout="1m")

    shop = Shop(flow).start()
    stop(shop.sim)
    shop.sim.resolve("act")
    assert (shop.published, shop.sim.status("r")) == (["CLOSE"], "failed")


def test_a_failure_withdraws_all_but_its_own_steps_calls():
    async def flow(ctx):
        ctx.undo("act", what="refund")
        ctx.call("held", what="ship")
        try:
            await ctx.call("act", what="refuse")
        finally:
            ctx.call("held", what="notify")

    shop = Shop(flow).start()
    shop.sim.approve("held")
    assert (shop.log, shop.sim.status("r")) == (["refuse", "notify", "refund"], "failed")


async def child(ctx, cents: int = 0):
    ctx.undo("held", what="unpack")
    await ctx.receive("go")
    await ctx.call("act", what="lose ship")


def parent(agent="child", data=None, **options):
    async def flow(ctx):
        ctx.undo("act", what="refund")
        await ctx.ask(agent, "c", "start", data, **options)

    return flow


@pytest.mark.parametrize("stop", [lambda sim: sim.cancel("r"), lambda sim: sim.advance("1m")])
def test_the_undo_waits_for_a_cancelled_child(stop):
    shop = Shop(parent(timeout="1m"), child).start()
    stop(shop.sim)
    shop.sim.advance("1d")
    assert shop.log == []

    shop.sim.approve("held")
    assert (shop.log, shop.sim.status("c"), shop.sim.status("r")) == (["unpack", "refund"], "failed", "failed")
    assert shop.events("aborted") + shop.events("cancel_unconfirmed") + shop.sim.dead_letters == []


def test_a_child_that_finishes_despite_the_cancellation_is_not_refunded():
    shop = Shop(parent(), child).start()
    shop.sim.send("child", "c", "go")
    shop.sim.cancel("r")
    shop.sim.resolve("act")
    assert (shop.log, shop.sim.status("r")) == (["lose ship"], "done")


@pytest.mark.parametrize("stop", ["failure", "cancellation", "abort"])
def test_a_later_stop_cancels_a_child_that_has_timed_out(stop):
    async def flow(ctx):
        with contextlib.suppress(Timeout):
            await parent(timeout="1m")(ctx)
        await ctx.receive("never", timeout="59m")

    shop = Shop(flow, child, unattended=True).start()
    shop.sim.advance("1m")
    if stop == "abort":
        shop.deploy(parent(), child)
    shop.sim.cancel("r") if stop == "cancellation" else shop.sim.advance("59m")
    shop.sim.approve("held")
    shop.sim.advance("1h")
    assert (shop.log, shop.sim.dead_letters, len(shop.events("aborted"))) == (["unpack", "refund"], [], stop == "abort")


def test_a_failure_waits_for_a_child_that_no_branch_awaits_yet():
    async def flow(ctx):
        ctx.undo("act", what="refund")
        delivery = ctx.ask("child", "c", "start")
        await ctx.receive("paid", timeout="1m")
        await delivery

    shop = Shop(flow, child).start()
    shop.sim.advance("1m")
    shop.sim.approve("held")
    assert shop.log == ["unpack", "refund"]


def test_a_detached_child_continues():
    shop = Shop(parent(detach=True), child).start()
    shop.sim.cancel("r")
    shop.sim.send("child", "c", "go")
    assert shop.log == ["refund", "lose ship"]


@pytest.mark.parametrize("agent, wait", [("child@hq", 0), ("child", "5m")])
def test_an_unconfirmed_cancellation_is_reported(agent, wait):
    shop = Shop(parent(agent), child, unattended=bool(wait)).start()
    shop.sim.cancel("r")
    assert shop.log == ([] if wait else ["refund"])
    shop.sim.advance(wait)
    assert (shop.log, shop.sim.awaiting_approval) == (["refund"], ["held"])
    assert shop.events("cancel_unconfirmed") == [{"agent": agent, "run": "c"}]


@pytest.mark.parametrize("data", [1, "invalid"])
def test_a_child_that_cannot_answer_fails_the_ask(data):
    shop = Shop(parent(data=data), child).start()
    if data == 1:
        shop.sim.cancel("c", force=True)
    assert (shop.log, shop.events("failed")[0]["cause"]) == (["refund"], "failure")


def test_select_takes_each_input_once_in_order():
    async def flow(ctx):
        await ctx.receive("go")
        with contextlib.suppress(Timeout, Cancelled):
            while True:
                type, data = await ctx.select("open", "close", timeout="1m")
                ctx.publish("valve", f"{type} {data}")

    shop = Shop(flow).start()
    for i, type in enumerate(["close", "close", "other", "open", "go", "open", "close"]):
        shop.sim.send("flow", "r", type, i)
    shop.sim.advance("1m")
    assert shop.published == ["close 0", "close 1", "open 3", "open 5", "close 6"]
    assert (shop.sim.status("r"), shop.events("unread")) == ("done", [{"other": 1}])


def test_an_invalid_answer_of_a_child_pauses_its_parent():
    async def child(ctx):
        return "shipped"

    shop = Shop(parent(answer=int, timeout="1m"), child)
    with pytest.raises(Paused, match="change answer="):
        shop.start()
    shop.deploy(parent(timeout="1m"), child)
    shop.sim.resume("r")
    assert (shop.log, shop.sim.status("r")) == ([], "done")
