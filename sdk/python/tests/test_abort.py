"""The abort that needs a lower limit. testdata/sdk/scripted has the others."""

import pytest
from conftest import Shop

from postrider._workflow import agent as _agent


@pytest.mark.parametrize("undo", [True, False])
def test_a_cancellation_fits_into_a_full_state(monkeypatch, undo):
    async def flow(ctx):
        if undo:
            ctx.undo(ctx.publish, "valve", "CLOSE")
            ctx.undo("act", what="stop pump")
            ctx.undo(ctx.publish, "valve", "SLOW")
            ctx.publish("valve", "OPEN 100")
        try:
            await ctx.receive("never")
        finally:
            ctx.publish("lamp", "off")

    shop = Shop(flow).start()
    shop.sim.send("flow", "r", "note", "x" * 10_000)
    monkeypatch.setattr(_agent, "MAX_STATE", 10_000)
    shop.sim.cancel("r")
    assert shop.published == (["OPEN 100", "off", "SLOW", "CLOSE"] if undo else ["off"])
    assert (shop.log, shop.sim.status("r")) == (["stop pump"] * undo, "failed")
    assert len(str(shop.sim.state("r"))) < 5000
