"""A run that passes a limit stops at once, and can still be cancelled. The failures are in scripted/limits.json."""

import asyncio
import tracemalloc

import pytest

from postrider import App, Paused, Sim, Workflow, on
from postrider._workflow import step as _step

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


@pytest.fixture
def short_journal(monkeypatch):
    """Leaves room for 19 results after the two entries that precede a body."""
    monkeypatch.setattr(_step, "MAX_ENTRIES", 20)


def calls(ctx, count):
    return [ctx.call("refund", note="wide") for _ in range(count)]


async def call_in_branch(ctx):
    await ctx.call("refund", note="wide")


async def calls_in_cleanup(ctx):
    async with ctx.cleanup():
        await ctx.gather(*calls(ctx, 30))


FAN_OUTS = {
    "calls": lambda ctx, n: ctx.gather(*calls(ctx, n)),
    "retries": lambda ctx, n: ctx.gather(*(ctx.call("refund", note="wide", retry=1) for _ in range(n))),
    "branches": lambda ctx, n: ctx.gather(*(call_in_branch(ctx) for _ in range(n))),
    "tasks": lambda ctx, n: asyncio.gather(*(call_in_branch(ctx) for _ in range(n))),
    "runs": lambda ctx, n: ctx.gather(*(ctx.run(int) for _ in range(n))),
    "sleeps": lambda ctx, n: ctx.gather(*(ctx.sleep("1s") for _ in range(n))),
}


def test_a_fan_out_that_cannot_fit_is_refused_before_its_first_call():
    sim, refunds = order(lambda ctx: ctx.gather(*calls(ctx, 5000)))
    with pytest.raises(Paused) as paused:
        sim.advance("1s")
    assert paused.match(
        r"test_limits.py:\d+: the journal has room for 4999 more results, but 5000 operations would be open "
        r"\(2 of 5000 entries are used\); split the work among child workflows, or into batches with ctx.restart"
    )
    assert_cancellable(sim, refunds)


@pytest.mark.parametrize("concurrent", [False, True])
@pytest.mark.parametrize("kind", FAN_OUTS)
def test_a_fan_out_is_refused_only_if_it_cannot_fit(kind, concurrent, short_journal):
    sim, refunds = order(lambda ctx: FAN_OUTS[kind](ctx, 19), concurrent=concurrent)
    sim.advance("2s")
    assert sim.status("r") == "done"

    sim, refunds = order(lambda ctx: FAN_OUTS[kind](ctx, 20), concurrent=concurrent)
    with pytest.raises(Paused, match="room for 19 more results, but 20 operations"):
        sim.advance("2s")
    assert_cancellable(sim, refunds)


def test_a_fan_out_shares_the_journal_with_earlier_entries_and_open_operations(short_journal):
    async def body(ctx):
        waiting = ctx.gather(*(ctx.sleep("1h") for _ in range(5)))
        for _ in range(5):
            await ctx.sleep("1s")
        await ctx.gather(waiting, *(ctx.ask("flow", f"child-{n}", "start", timeout="1h") for n in range(10)))

    sim, refunds = order(body)
    with pytest.raises(Paused, match="room for 14 more results, but 15 operations"):
        sim.advance("1m")
    assert_cancellable(sim, refunds)


def test_an_unattended_fan_out_aborts_without_its_calls(short_journal):
    sim, refunds = order(lambda ctx: ctx.gather(*calls(ctx, 20)), unattended=True)
    sim.advance("1s")
    assert (sim.status("r"), refunds) == ("failed", [""])


def test_waits_that_may_add_no_entry_are_no_fan_out(short_journal):
    async def body(ctx):
        waits = [asyncio.ensure_future(wait) for _ in range(30) for wait in (ctx.receive("x"), ctx.sleep("1h"))]
        await asyncio.wait([*waits, asyncio.ensure_future(ctx.gather(*calls(ctx, 10)))], return_when="FIRST_COMPLETED")

    sim, refunds = order(body)
    sim.advance("1s")
    assert (sim.status("r"), len(refunds)) == ("done", 10)


def test_a_fan_out_in_cleanup_is_started(short_journal):
    async def body(ctx):
        try:
            await ctx.receive("x")
        finally:
            await calls_in_cleanup(ctx)

    sim, refunds = order(body)
    sim.advance("1s")
    sim.cancel("r")
    assert (sim.status("r"), len(refunds)) == ("failed", 31)

    sim, refunds = order(calls_in_cleanup)
    with pytest.raises(Paused, match="the journal has 20 entries"):
        sim.advance("1s")
    assert len(refunds) > 18


def test_a_stored_fan_out_that_cannot_fit_takes_its_results(monkeypatch):
    async def nap_and_call(ctx, seconds):
        await ctx.gather(ctx.sleep(seconds))
        await ctx.call("refund")

    sim, refunds = order(lambda ctx: ctx.gather(*(nap_and_call(ctx, n + 1) for n in range(30))))
    sim.advance("1s")
    monkeypatch.setattr(_step, "MAX_ENTRIES", 20)
    sim.advance("3s")
    assert (sim.status("r"), len(refunds)) == ("idle", 3)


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
