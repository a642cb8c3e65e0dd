"""Ways in which a replayed function can act wrongly. The scenarios and the tests of the binary have more."""

import gc
from dataclasses import dataclass, field

import pytest
from conftest import line_of

from postrider import App, Failure, Paused, Sim
from postrider._workflow import scheduler as _scheduler, step as _step


def with_tools(*names, failing=()):
    app = App()

    def declare(name):
        def tool(item=None):
            if name in failing:
                raise Failure("no")
            return item

        return app.tool(name=name)(tool)

    return app, *map(declare, names)


def test_discarding_a_suspended_workflow_has_no_effects():
    app, close = with_tools("close")

    @app.workflow
    async def water(ctx):
        try:
            await ctx.sleep("1h")
        finally:
            ctx.publish("valve", "off")
            ctx.emit("closing")
            await ctx.call(close)

    sim = Sim(app)
    sim.send("water", "r", "start")
    sim.advance("59m")
    gc.collect()
    assert (sim.calls, sim.messages, sim.events) == ([], [], [])

    sim.advance("1m")
    assert (sim.calls, sim.messages) == (["close"], [("valve", "off")])


def stubborn(tool):
    async def loop(ctx):
        while True:
            try:
                await ctx.call(tool)
                await ctx.receive("again")
            except:  # noqa: E722
                continue

    return loop


def test_bare_except_does_not_spin_when_the_workflow_is_discarded_or_mismatches():
    app, poll = with_tools("poll")
    app.workflow(stubborn(poll))
    sim = Sim(app)
    sim.send("loop", "r", "start")
    sim.send("loop", "r", "again")
    gc.collect()
    assert sim.calls == ["poll", "poll"]

    app, other = with_tools("other")
    app.workflow(stubborn(other))
    sim.deploy(app)
    with pytest.raises(Paused, match="does not match"):
        sim.send("loop", "r", "again")
    assert sim.calls == ["poll", "poll"]


def test_bare_except_does_not_spin_after_a_cancellation():
    app, poll = with_tools("poll")
    app.workflow(stubborn(poll))
    sim = Sim(app)
    sim.send("loop", "r", "start")
    with pytest.raises(Paused, match=r"the loop at test_traps\.py:\d+ catches Cancelled"):
        sim.cancel("r")
    assert sim.calls == ["poll"]


def test_a_new_optional_field_keeps_the_checksums():
    @dataclass
    class Old:
        id: str

    @dataclass
    class New:
        id: str
        note: str = ""
        tags: list = field(default_factory=list)

    def version(Order):
        app = App()

        @app.tool
        def reserve(o: Order):
            pass

        @app.workflow
        async def order(ctx, o: Order):
            await ctx.call(reserve, o)
            await ctx.receive("go")
            return o

        return app

    sim = Sim(version(Old))
    sim.send("order", "r", "start", {"id": "o1"})
    sim.deploy(version(New))
    sim.send("order", "r", "go")
    assert sim.result("r") == {"id": "o1", "note": "", "tags": []}


def test_changing_a_value_does_not_change_the_journal():
    app, echo = with_tools("echo")

    @app.workflow
    async def spoil(ctx, start):
        start["items"].append("x")
        ctx.emit("before", start)
        ctx.undo(echo, start)
        values = [start, await ctx.receive("more"), await ctx.call(echo, {"items": []})]
        values.append(await ctx.run(lambda value: value["items"].append("lost") or {"items": []}, start))
        for value in values:
            value["items"].append("y")
        await ctx.receive("go")
        raise Failure(str([value["items"] for value in values]))

    undone = []
    sim = Sim(app, echo=lambda item: undone.append(item) or item)
    sim.send("spoil", "r", "start", {"items": []})
    sim.send("spoil", "r", "more", {"items": []})
    sim.send("spoil", "r", "go")
    assert sim.error("r") == "[['x', 'y'], ['y'], ['y'], ['y']]"
    assert sim.events[0].data == undone[-1] == {"items": ["x"]}


def test_unread_inputs_are_shown_and_limited(app, monkeypatch):
    monkeypatch.setattr(_step, "MAX_UNREAD", 3)

    @app.workflow
    async def wait(ctx):
        await ctx.receive("decision")

    sim = Sim(app)
    sim.send("wait", "r", "start")
    for _ in range(4):
        sim.send("wait", "r", "decison")
    assert sim.state("r")["unread"] == {"decison": 3}
    assert [d.error for d in sim.dead_letters] == ["the workflow has 3 unread inputs, and waits for receive decision"]

    sim.send("wait", "r", "decision")
    assert sim.events[0][1:] == ("workflow.unread", {"decison": 3})


def test_a_loop_around_a_failing_call_stops_at_the_journal_limit(monkeypatch):
    monkeypatch.setattr(_step, "WARN_ENTRIES", 5)
    monkeypatch.setattr(_step, "MAX_ENTRIES", 10)
    app, poll, release = with_tools("poll", "release", failing=["poll"])

    @app.workflow
    async def loop(ctx):
        ctx.undo(release)
        while True:
            try:
                return await ctx.call(poll)  # loop
            except Failure:
                pass

    sim = Sim(app)
    with pytest.raises(Paused, match=f"10 entries; the loop around {line_of('loop')} needs ctx.restart"):
        sim.send("loop", "r", "start")
    assert sim.calls == ["poll"] * 10
    assert [e.type for e in sim.events] == ["workflow.long_journal"]

    sim.cancel("r")
    assert (sim.status("r"), sim.calls[10:]) == ("failed", ["release"])


def test_a_result_wakes_only_its_own_branch(monkeypatch):
    app, echo = with_tools("echo")

    @app.workflow
    async def many(ctx):
        async def branch(n):
            return await ctx.call(echo, n)

        results = await ctx.gather(*map(branch, range(50)))
        await ctx.receive("go")
        return sum(results)

    sim = Sim(app)
    sim.send("many", "r", "start")

    wakes, advance = [], _scheduler.Branch.advance
    monkeypatch.setattr(_scheduler.Branch, "advance", lambda *args: wakes.append(1) or advance(*args))
    sim.send("many", "r", "go")
    assert sim.result("r") == sum(range(50))
    assert len(wakes) < 4 * 50
