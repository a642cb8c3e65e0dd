"""A run that passes a limit stops at once, and can still be cancelled. The failures are in scripted/limits.json."""

import tracemalloc

import pytest

from postrider import App, Paused, Sim, Workflow, on

PAGE = "x" * (100 << 10)


def order(body, **options):
    """Returns a Sim whose run r has an undo and executes body after a second, and the list of refunds."""
    app, refunds = App(), []

    @app.tool
    def refund(note: str = "") -> None:
        refunds.append(note)

    @app.workflow(**options)
    async def flow(ctx: Workflow) -> None:
        ctx.undo(refund)
        await ctx.sleep("1s")
        await body(ctx)

    sim = Sim(app)
    sim.send("flow", "r", "start")
    return sim, refunds


def assert_cancellable(sim, refunds):
    sim.cancel("r")
    assert (sim.status("r"), refunds) == ("failed", [""])


@pytest.mark.parametrize(
    ("turn", "most", "error"),
    [
        (lambda ctx: ctx.emit("e"), 10_001, "more than 10000 effects"),
        (lambda ctx: ctx.publish("t", PAGE), 328, "more than 33554432 bytes"),
        (lambda ctx: ctx.undo("refund"), 10_000, "more than 10000 undos"),
        (lambda ctx: ctx.undo("refund", note=PAGE), 81, "the undo list has"),
        (lambda ctx: ctx.receive("x"), 20_000, "open at once"),
    ],
)
def test_an_endless_loop_is_stopped(turn, most, error):
    kept = []

    async def loop(ctx):
        kept.clear()
        for _ in range(2 * most):  # stands for an endless loop
            kept.append(turn(ctx))

    sim, refunds = order(loop)
    with pytest.raises(Paused, match=rf"test_limits.py:\d+: .*{error}"):
        sim.advance("1s")
    assert len(kept) <= most
    assert_cancellable(sim, refunds)


def test_an_unattended_loop_aborts_without_its_effects():
    async def loop(ctx):
        for _ in range(20_000):
            ctx.emit("e")

    sim, refunds = order(loop, unattended=True)
    sim.advance("1s")
    assert (sim.status("r"), refunds) == ("failed", [""])


def test_the_loop_of_a_handler_is_stopped():
    app, turns = App(), []

    @app.agent
    class Room:
        @on("go")
        def go(self, ctx) -> None:
            for turn in range(5000):
                ctx.emit("e")
                turns.append(turn)

    with pytest.raises(Paused, match="more than 1000 effects"):
        Sim(app).send("room", "r", "go")
    assert len(turns) == 1001


def test_open_timers_are_limited_across_steps():
    async def loop(ctx):
        kept = []
        for _ in range(2):
            kept += [ctx.sleep("1h") for _ in range(5001)]
            await ctx.sleep("1s")

    sim, refunds = order(loop)
    with pytest.raises(Paused, match="open at once"):
        sim.advance("2s")
    assert_cancellable(sim, refunds)


@pytest.mark.parametrize("concurrent", [False, True])
def test_a_huge_result_is_refused_before_it_is_copied(concurrent):
    huge, calls = {"pages": ["x" * (64 << 20)]}, []

    def download():
        calls.append(1)
        return huge

    sim, refunds = order(lambda ctx: ctx.run(download), concurrent=concurrent)
    tracemalloc.start()
    try:
        with pytest.raises(Paused, match="more than 16777216 bytes"):
            sim.advance("1m")
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()
    assert calls == [1]
    assert_cancellable(sim, refunds)
