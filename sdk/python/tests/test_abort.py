"""A cancelled or unattended workflow cleans up even if its code cannot continue."""

import asyncio
import contextlib
import itertools

import pytest
from conftest import Shop, app_of, line_of, step

from postrider import Failure, Paused, Uncertain
from postrider._workflow import agent as _agent


def valve(text="OPEN 100", stop="act", then=lambda ctx: ctx.receive("never")):
    async def flow(ctx):
        ctx.undo(ctx.publish, "valve", "CLOSE")
        ctx.undo(stop, what="stop pump")
        ctx.undo(ctx.publish, "valve", "SLOW")
        ctx.publish("valve", text() if callable(text) else text)
        await then(ctx)

    return flow


def cancel_a_task():
    raise asyncio.CancelledError


def assert_closed(shop, cause, log=()):
    assert (shop.published[1:], shop.log) == (["SLOW", "CLOSE"], [*log, "stop pump"])
    assert (shop.sim.status("r"), [e["cause"] for e in shop.events("failed")]) == ("failed", [cause])


@pytest.mark.parametrize("text", ["OPEN 80", itertools.count().__next__, lambda: 1 / 0])
def test_a_cancellation_needs_no_replay(text):
    shop = Shop(valve()).start()
    shop.deploy(valve(text))
    with pytest.raises(Paused):
        shop.sim.send("flow", "r", "note")
    shop.sim.cancel("r")
    assert_closed(shop, "cancelled")
    assert len(shop.events("aborted")) == 1


def test_a_cancellation_needs_no_workflow_of_that_name():
    shop = Shop(valve()).start()
    app = shop.build(valve())
    del app._program.agents["flow"]
    shop.sim.deploy(app)
    shop.sim.cancel("r")
    assert_closed(shop, "cancelled")


def test_an_edit_during_the_compensation_repeats_no_undo():
    shop = Shop(valve(stop="held")).start()
    shop.sim.cancel("r")
    shop.deploy(valve("OPEN 80"))
    shop.sim.cancel("r")
    shop.deploy(valve(stop="held"))
    shop.sim.approve("held")
    assert_closed(shop, "cancelled")


def test_an_abort_waits_for_started_calls_and_children():
    async def child(ctx):
        ctx.undo("act", what="unpack")
        await ctx.receive("never")

    def work(ctx):
        return ctx.gather(ctx.call("act", what="lose"), ctx.call("held", what="ship"), ctx.ask("child", "c", "start"))

    shop = Shop(valve(then=work), child).start()
    shop.deploy(valve("OPEN 80"), child)
    shop.sim.cancel("r")
    assert (shop.published, shop.sim.awaiting_approval) == (["OPEN 100"], [])

    shop.sim.resolve("act")
    assert_closed(shop, "cancelled", ["lose", "unpack"])
    assert shop.events("not_undone") == [{"operation": "call act"}]


@pytest.mark.parametrize("undo", [True, False])
def test_a_cancellation_fits_into_a_full_state(monkeypatch, undo):
    async def wait(ctx):
        try:
            await ctx.receive("never")
        finally:
            ctx.publish("lamp", "off")

    shop = Shop(valve(then=wait) if undo else wait).start()
    shop.sim.send("flow", "r", "note", "x" * 10_000)
    monkeypatch.setattr(_agent, "MAX_STATE", 10_000)
    shop.sim.cancel("r")
    assert shop.published == (["OPEN 100", "off", "SLOW", "CLOSE"] if undo else ["off"])
    assert (shop.log, shop.sim.status("r")) == (["stop pump"] * undo, "failed")
    assert len(str(shop.sim.state("r"))) < 5000


def test_a_journal_without_a_stored_list_waits_for_its_code():
    state = step(app_of(valve()), "flow", None, {"type": "start", "data": None})["state"]
    old = {"postrider_journal": 1, "journal": state["journal"]}
    cancel = {"type": "postrider.run.cancel", "data": {"reason": ""}}
    assert step(app_of(valve("OPEN 80")), "flow", old, cancel, cancelled=True)["error"]["code"] == "pause"


def test_code_that_keeps_crashing_is_not_executed_again():
    state = step(app_of(valve()), "flow", None, {"type": "start", "data": None})["state"]
    executed = []
    crashing = app_of(valve(lambda: executed.append(1)))
    reply = step(crashing, "flow", state, {"type": "note", "data": None}, unattended=True, attempt=4)
    assert ([m["text"] for m in reply["messages"]], len(reply["calls"]), executed) == (["SLOW"], 1, [])


def test_an_abort_does_not_take_the_timeout_of_an_ask_for_the_end_of_its_child():
    async def child(ctx):
        ctx.undo("held", what="unpack")
        await ctx.receive("never")

    shop = Shop(valve(then=lambda ctx: ctx.ask("child", "c", "start", timeout="1m")), child, unattended=True).start()
    shop.deploy(valve("OPEN 80"), child)
    shop.sim.advance("1m")
    shop.sim.approve("held")
    assert_closed(shop, "bug", ["unpack"])


def test_an_unattended_run_aborts_after_a_mismatch():
    shop = Shop(valve(then=lambda ctx: ctx.sleep("1h")), unattended=True).start()
    shop.deploy(valve("OPEN 80"))
    shop.sim.advance("1h")
    assert_closed(shop, "bug")
    assert "resume" not in shop.sim.error("r")


@pytest.mark.parametrize(
    "bug",
    [
        lambda ctx: 1 / 0,
        lambda ctx: ctx.call("act", what="ship") and None,
        lambda ctx: ctx.run(lambda: 1 / 0),
        lambda ctx: ctx.run(cancel_a_task),
        lambda ctx: cancel_a_task(),
        lambda ctx: ctx.publish("postrider/reserved", 1) or ctx.sleep("1h"),
    ],
)
def test_an_unattended_run_undoes_what_it_has_registered_before_a_bug(bug):
    async def sell(ctx):
        await ctx.call("act", what="charge")
        ctx.undo("act", what="refund")
        await bug(ctx)

    shop = Shop(valve(then=sell), unattended=True).start()
    assert_closed(shop, "bug", ["charge", "refund"])
    assert shop.events("not_undone") + shop.sim.dead_letters == []


def test_a_bug_in_the_first_step_answers_the_parent():
    async def parent(ctx):
        await ctx.ask("flow", "r", "start")

    flow = valve(then=lambda ctx: {}["secret"])  # bug
    shop = Shop(flow, parent, unattended=True)
    shop.sim.send("parent", "p", "start")
    assert_closed(shop, "bug")
    assert shop.sim.error("p") == f"KeyError at {line_of('bug')}"


def test_uncertain_is_neither_retried_nor_taken_for_a_failure():
    async def insist(ctx):
        for _ in range(3):
            with contextlib.suppress(Failure):
                await ctx.gather(ctx.call("act", what="refuse"), ctx.call("act", what="lose", retry=2, backoff=0))

    async def parent(ctx):
        with pytest.raises(Uncertain):
            await ctx.ask("flow", "r", "start")

    shop = Shop(valve(then=insist), parent, unattended=True)
    shop.sim.send("parent", "p", "start")
    assert_closed(shop, "uncertain", ["refuse", "lose"])
    assert shop.sim.status("p") == "done"


@pytest.mark.parametrize("refused", [False, True])
def test_an_unattended_list_continues_after_a_failed_undo(refused):
    async def fail(ctx):
        ctx.undo("act", what="refuse", retry=1, backoff=0)
        if refused:
            ctx.undo(ctx.publish, "postrider/reserved", 1)
        ctx.undo("act", what="lose", retry=1, backoff=0)
        raise Failure

    shop = Shop(valve(then=fail), unattended=True).start()
    assert_closed(shop, "bug" if refused else "failure", ["lose", "refuse", "refuse"])
    assert [e["status"] for e in shop.events("undo_failed")] == ["uncertain"] + ["error"] * (1 + refused)


@pytest.mark.parametrize("refund, charges", [("refund", 2), ("refuse", 1), (None, 1)])
def test_a_child_that_could_not_clean_up_is_uncertain(refund, charges):
    async def flow(ctx):
        await ctx.call("act", what="charge")
        ctx.undo("act", what=refund.lower())
        raise Failure("sold out")

    async def parent(ctx):
        for run in ("r", "r2"):
            with contextlib.suppress(Failure):
                await ctx.ask("flow", run, "start")

    shop = Shop(flow, parent, unattended=True)
    shop.sim.send("parent", "p", "start")
    assert (shop.log.count("charge"), shop.sim.status("p")) == (charges, "done" if charges == 2 else "failed")


@pytest.mark.parametrize("edit, allowed", [("refuse", True), ("release", False)])
def test_only_a_failed_undo_may_get_other_arguments(edit, allowed):
    def order(corrected=None):
        async def flow(ctx):
            for what in ("close", "refuse", "release"):
                ctx.undo("act", what="refund" if what == corrected else what)
            raise Failure

        return flow

    shop = Shop(order()).start()
    assert shop.sim.status("r") == "paused"
    with contextlib.nullcontext() if allowed else pytest.raises(ValueError, match="does not match"):
        shop.sim.deploy(shop.build(order(edit)), force=False)
        shop.sim.resume("r")
    assert shop.log == ["release", "refuse"] + ["refund", "close"] * allowed
