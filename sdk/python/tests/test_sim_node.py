"""Sim has a node's names, ticks and limits. The scenarios compare the rest with a real node."""

import json
import time
from datetime import UTC, datetime

import pytest
from conftest import TESTDATA, app_of

from postrider import App, Paused, Sim, on
from postrider._base import time as _time
from postrider._sim import refusals as _refusals


def vectors(name):
    return json.loads((TESTDATA / name).read_bytes())


def agent(trigger, handle=lambda ctx, data: ctx.emit("got", data), name="a"):
    app = App()

    @app.agent(name=name)
    class Agent:
        @trigger
        def handler(self, ctx, data):
            handle(ctx, data)

    return app


@pytest.fixture
def local_zone():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "America/St_Johns")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize("text, name", vectors("names.json"))
def test_either_name_selects_a_run_and_lists_show_the_original(text, name):
    sim = Sim(agent(on("message"), lambda ctx, _: ctx.emit("name", ctx.run_name)))
    sim.send("a", text)
    sim.send("a", name)
    sim.send("a@hq", text)
    assert sim.events == [(text, "name", name)] * 3
    assert {sim.status(run) for run in (text, name, f"{text}@hq", f"{name}@hq")} == {"idle"}


def test_a_derived_name_in_a_topic_warns_once(capsys):
    sim = Sim(agent(on("message"), lambda ctx, _: ctx.publish(f"home/{ctx.run_name}/lamp", "ON")))
    for room, warnings in ("hall", 0), ("Living Room", 1), ("küche", 0):
        sim.send("a", room)
        assert capsys.readouterr().err.count("use ctx.original_name") == warnings


@pytest.mark.parametrize("case", vectors("ticks.json"), ids=lambda case: case[0])
def test_ticks(local_zone, case):
    spec, *times = case
    app = agent(on(schedule=spec))
    if not times:
        with pytest.raises(ValueError, match="the schedule"):
            Sim(app)
        return

    sim = Sim(app, now=_time.parse(times[0]))
    sim.advance(_time.parse(times[-1]) - sim.now)
    assert [event.data["time"] for event in sim.events] == times[1:]


def test_time_starts_at_local_midnight_only_for_a_local_schedule(local_zone):
    interval, nightly = agent(on(schedule="@every 12h")), agent(on(schedule="0 22 * * *"), name="b")
    assert Sim(interval).now == datetime(2030, 1, 1, tzinfo=UTC)

    sim = Sim(interval, nightly)
    sim.advance("22h")
    assert [event.data["time"] for event in sim.events] == ["2030-01-01T15:30:00Z", "2030-01-01T22:00:00-03:30"]


@pytest.mark.parametrize("filter, run", vectors("rules.json"))
def test_a_rule_that_stops_a_node_is_refused(filter, run):
    with pytest.raises(ValueError, match=r"the (filter|run) "):
        Sim(agent(on(topic=filter, run=run)))


def test_the_sizes_follow_the_flags_of_the_node():
    async def flow(ctx):
        return await ctx.call("read")

    sim = Sim(app_of(flow), read=lambda _: "x" * (1 << 20), max_record=2 << 20, tool_max_result=2 << 20)
    sim.send("flow", "r", "start")
    assert sim.status("r") == "done"


ADVICE = "keep large data in a file, and pass a reference to it"


@pytest.mark.parametrize("size, limit", [(300_000, "--max-record"), (17 << 20, "a fixed limit")])
def test_a_size_error_names_its_limit(size, limit):
    async def flow(ctx):
        return "x" * size

    with pytest.raises(Paused, match=rf"\({limit}\); {ADVICE}$"):
        Sim(app_of(flow)).send("flow", "r", "start")


def test_a_large_result_is_uncertain_and_names_its_flag(capsys):
    async def flow(ctx):
        await ctx.call("read")

    sim = Sim(app_of(flow), read=lambda _: "x" * 11, tool_max_result=10)
    sim.send("flow", "r", "start")
    assert sim.uncertain == ["read"]
    assert f"(--tool-max-result); {ADVICE}" in capsys.readouterr().err


@pytest.mark.parametrize(
    "caller, confirmed, user_approval, waits",
    [("own", True, True, False), ("own", False, True, True), ("own", True, False, True), ("other", True, True, True)],
)
def test_a_confirmation_counts_only_in_the_app_of_a_tool_that_accepts_it(caller, confirmed, user_approval, waits):
    own, other = agent(on("message"), name="own"), agent(on("message"), name="other")
    own.tool(name="pay", approve=True)(lambda: None)
    own._program.tools.named("pay").user_approval = user_approval

    sim = Sim(own, other)
    sim.send(caller, "r")
    sim._node.calls.apply(sim._find("r"), {"calls": [{"tool": "pay", "args": {}, "confirmed": confirmed}]})
    assert sim.awaiting_approval == ["pay"] * waits


def test_a_run_that_never_waits_is_paused(monkeypatch):
    async def flow(ctx):
        ctx.restart()

    monkeypatch.setattr(_refusals, "MAX_CONTINUE", 20)
    with pytest.raises(Paused, match="20 steps in a row without input"):
        Sim(app_of(flow)).send("flow", "r", "start")
