"""Aborts that need a forged request or a lower limit. testdata/sdk/scripted/abort.json has the others."""

import pytest
from conftest import Shop, app_of, step

from postrider._workflow import agent as _agent


def valve(text="OPEN 100", then=lambda ctx: ctx.receive("never")):
    async def flow(ctx):
        ctx.undo(ctx.publish, "valve", "CLOSE")
        ctx.undo("act", what="stop pump")
        ctx.undo(ctx.publish, "valve", "SLOW")
        ctx.publish("valve", text() if callable(text) else text)
        await then(ctx)

    return flow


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
