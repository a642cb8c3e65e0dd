"""A failure in one branch of a gather stops the others, if it is certain to end the workflow."""

import pytest
from conftest import Shop

from postrider import Failure

REFUSED = [{"cause": "failure", "error": "refuse"}]


async def delivery(ctx):
    await ctx.call("held", what="ship")


async def after(wait, ctx):
    await wait
    await ctx.call("act", what="ship")


async def check(ctx):
    await ctx.sleep("1m")
    await ctx.call("act", what="check")
    raise Failure("refuse")


SHIPPERS = {
    "approval": delivery,
    "child": lambda ctx: ctx.ask("delivery", "c", "start"),
    "input": lambda ctx: after(ctx.receive("go"), ctx),
    "timer": lambda ctx: after(ctx.sleep("1h"), ctx),
    "nested": lambda ctx: ctx.gather(delivery(ctx), after(ctx.receive("go"), ctx)),
}


def let_everything_happen(shop):
    while shop.sim.awaiting_approval:
        shop.sim.approve("held")
    shop.sim.advance("1d")


@pytest.mark.parametrize("cleanup", ["none", "undo", "unattended"])
@pytest.mark.parametrize("shipper", SHIPPERS)
def test_no_branch_acts_after_an_unhandled_failure(shipper, cleanup):
    async def flow(ctx):
        if cleanup != "none":
            await ctx.call("act", what="charge")
        if cleanup == "undo":
            ctx.undo("act", what="refund")
        await ctx.gather(SHIPPERS[shipper](ctx), check(ctx))

    shop = Shop(flow, delivery, unattended=cleanup == "unattended").start()
    shop.sim.advance("1m")
    assert shop.events("failed") == REFUSED

    let_everything_happen(shop)
    assert shop.log == ["charge"] * (cleanup != "none") + ["check"] + ["refund"] * (cleanup == "undo")
    assert (shop.events("aborted"), len(shop.events("interrupted"))) == ([], shipper != "approval" or cleanup != "none")


@pytest.mark.parametrize("first", [True, False])
@pytest.mark.parametrize("cancel", [True, False])
def test_a_started_call_finishes_and_is_undone(first, cancel):
    async def flow(ctx):
        async def sell():
            await ctx.call("act", what="lose charge")
            ctx.undo("act", what="refund")
            ctx.publish("goods", "out")

        if not first:
            ctx.undo("act", what="release")
        try:
            await ctx.gather(sell(), ctx.call("act", what="refuse"))
        except Failure:
            await ctx.call("act", what="notify")
            raise
        finally:
            ctx.publish("door", "closed")

    shop = Shop(flow).start()
    assert shop.published == []
    if cancel:
        shop.sim.cancel("r")
    shop.sim.resolve("act")

    assert shop.log == ["refuse", "lose charge"] + ["notify"] * (not cancel) + ["refund"] + ["release"] * (not first)
    assert (shop.published, shop.events("not_sent")) == (["closed"], [{"operation": "publish goods"}])
    assert (shop.sim.status("r"), shop.events("aborted")) == ("failed", [])


@pytest.mark.parametrize("opener", ["call", "publish", "earlier", "in flight"])
def test_branches_without_undo_finish_their_own_cleanup(opener):
    async def flow(ctx):
        async def water():
            if opener == "publish":
                ctx.publish("valve", "open")
            elif opener != "earlier":
                await ctx.call("act", what="lose open" if opener == "in flight" else "open")
            await ctx.sleep("1h")
            await ctx.call("act", what="close")

        if opener == "earlier":
            await ctx.call("act", what="open")
        await ctx.gather(water(), check(ctx), after(ctx.call("held", what="approve"), ctx))

    shop = Shop(flow).start()
    shop.sim.advance("1m")
    if opener == "in flight":
        shop.sim.resolve("act")
    let_everything_happen(shop)
    assert (shop.log[-2:], shop.events("failed")) == (["check", "close"], REFUSED)


async def notify(ctx, failure):
    await ctx.call("act", what=await ctx.run(lambda: "notify"))
    raise failure


async def wrap(ctx, failure):
    await ctx.sleep("1s")
    await ctx.call("held", what="notify")
    raise Failure("no sale")


async def ignore(ctx, failure):
    pass


async def fall_back(ctx, failure):
    if not await ctx.run(lambda: True):
        raise failure


async def compare(ctx, failure):
    if await ctx.run(lambda: "ok") != "ok":
        raise failure


async def check_twice(ctx, failure):
    if await ctx.run(lambda: False) or not await ctx.run(lambda: True):
        raise failure


async def probe(ctx, failure):
    try:
        await ctx.call("unknown")
    except Failure:
        return
    raise failure


async def escalate(ctx, failure):
    if not await ctx.receive("override"):
        raise failure


@pytest.mark.parametrize("handler", [notify, wrap, ignore, fall_back, compare, check_twice, probe, escalate])
def test_the_branches_continue_only_if_the_workflow_may_recover(handler):
    async def flow(ctx):
        ctx.undo("act", what="refund")
        try:
            await ctx.gather(delivery(ctx), after(ctx.sleep("1h"), ctx), ctx.gather(check(ctx)))
        except Failure as failure:
            await handler(ctx, failure)

    shop = Shop(flow).start()
    shop.sim.advance("2m")
    shop.sim.send("flow", "r", "override", True)
    let_everything_happen(shop)

    if handler in (notify, wrap):
        assert (shop.log, shop.sim.status("r")) == (["check", "notify", "refund"], "failed")
    else:
        assert (shop.log, shop.sim.status("r")) == (["check", "ship", "ship"], "done")


@pytest.mark.parametrize("restarts", [False, True])
def test_a_workflow_that_recovers_after_an_interruption_fails_all_the_same(restarts):
    async def flow(ctx):
        ctx.undo("act", what="refund")
        try:
            await ctx.gather(delivery(ctx), check(ctx))
        except Failure:
            if not isinstance(await ctx.run(list), list):
                raise
        if restarts:
            ctx.restart()

    shop = Shop(flow).start()
    shop.sim.advance("1m")
    assert (shop.log, shop.events("failed")) == (["check", "refund"], REFUSED)


def test_it_succeeds_if_no_branch_was_cut_short():
    async def flow(ctx):
        async def alert(what):
            sent.append(await ctx.call("act", what=what))

        sent = []
        ctx.undo("act", what="refund")
        try:
            await ctx.gather(alert("lose"), alert("refuse"))
        except Failure:
            if not sent:
                raise

    shop = Shop(flow).start()
    shop.sim.resolve("act")
    assert (shop.log, len(shop.events("interrupted")), shop.sim.status("r")) == (["lose", "refuse"], 1, "done")


@pytest.mark.parametrize("undo", [False, True])
@pytest.mark.parametrize("shipper", SHIPPERS)
def test_a_stopped_branch_publishes_in_finally(shipper, undo):
    async def flow(ctx):
        async def load():
            try:
                await SHIPPERS[shipper](ctx)
            finally:
                ctx.publish("dock", "closed")

        if undo:
            ctx.undo("act", what="refund")
        await ctx.gather(load(), check(ctx))

    shop = Shop(flow, delivery).start()
    shop.sim.advance("1m")
    assert (shop.published, shop.events("failed")) == (["closed"], REFUSED)


def test_the_failing_step_makes_its_last_call():
    async def flow(ctx):
        async def refuse():
            await ctx.sleep("1m")
            ctx.call("act", what="notify")
            raise Failure("refuse")

        ctx.undo("act", what="refund")
        await ctx.gather(delivery(ctx), ctx.receive("never"), refuse())

    shop = Shop(flow).start()
    shop.sim.advance("1m")
    assert (shop.log, shop.events("failed")) == (["notify", "refund"], REFUSED)


@pytest.mark.parametrize("edit", [False, True])
def test_the_undo_waits_for_an_interrupted_child(edit):
    async def child(ctx):
        ctx.undo("held", what="unpack")
        await ctx.receive("never")

    def order(run):
        async def flow(ctx):
            ctx.undo("act", what="refund")
            await ctx.gather(ctx.ask("child", run, "start", timeout="1m"), ctx.receive("never"))

        return flow

    shop = Shop(order("c"), child, unattended=True).start()
    shop.sim.advance("1m")
    if edit:
        shop.deploy(order("other"), child)
    shop.sim.approve("held")
    assert (shop.log, len(shop.events("aborted")), shop.sim.status("r")) == (["unpack", "refund"], edit, "failed")
