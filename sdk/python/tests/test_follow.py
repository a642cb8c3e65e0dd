"""A workflow waits for its hold. internal/device/follow_test.go also has the node's part, such as rewinds."""

import asyncio
import contextlib
import re

import pytest
from conftest import TESTDATA

from postrider import App, Failure, Paused, Sim, Timeout, on


class Garden:
    """The run r has held a closed valve open for ten minutes, and then awaits flow."""

    def __init__(self, flow, **options):
        app = App()
        valves = app.devices("valve", ["2"], command="{}/set", report="{}/state", rest="CLOSE")

        @app.workflow(**options)
        async def soak(ctx, is_restarted: bool):
            if is_restarted:
                return await valves.ended(ctx, "2")
            valves.hold(ctx, "2", "OPEN", "10m")
            return await flow(ctx, valves)

        self.sim = Sim(app)
        self.report("CLOSE")
        self.sim.send("soak", "r", "start", False)

    def report(self, value):
        self.sim.publish("2/state", value)

    def next(self):
        self.sim.send("soak", "r", "next")

    def cut_off(self):
        self.sim.advance("1m")
        self.report("CLOSE")

    def outcome(self):
        """Returns None while the run waits. Nothing may have told an operator of a mistake."""
        events = {event.type for event in self.sim.events if event.type.startswith("workflow.")}
        assert (events - {"workflow.done", "workflow.failed", "workflow.aborted"}, self.sim.dead_letters) == (set(), [])

        status = self.sim.status("r")
        return self.sim.result("r") if status == "done" else self.sim.error("r") if status == "failed" else None


async def race(*operations):
    done, _ = await asyncio.wait(operations, return_when=asyncio.FIRST_COMPLETED)
    return await done.pop()


ENDS = {
    "expired": lambda garden: garden.sim.advance("10m"),
    "cancelled": lambda garden: garden.sim.cancel("valve-2"),
    "cut_off": Garden.cut_off,
}


@pytest.mark.parametrize("reason", ENDS)
@pytest.mark.parametrize("waits_first", [True, False])
def test_ended_has_the_reason(reason, waits_first):
    async def flow(ctx, valves):
        await ctx.receive("next")
        return await valves.ended(ctx, "2")

    garden = Garden(flow)
    garden.report("OPEN")
    if waits_first:
        garden.next()
    assert garden.outcome() is None

    ENDS[reason](garden)
    if not waits_first:
        garden.next()
    assert garden.outcome() == reason


@pytest.mark.parametrize("outcome", ["confirmed", "unconfirmed"])
def test_confirmed_waits_for_the_report(outcome):
    async def flow(ctx, valves):
        try:
            await valves.confirmed(ctx, "2")
            return await valves.confirmed(ctx, "2") or "confirmed"  # the valve already has the value
        except Failure as failure:
            return failure.code

    garden = Garden(flow)
    assert garden.outcome() is None
    if outcome == "confirmed":
        garden.report("OPEN")
    garden.sim.advance("10m")
    assert garden.outcome() == outcome


def test_each_wait_gets_the_end_of_its_own_hold():
    async def flow(ctx, valves):
        first = valves.ended(ctx, "2")
        valves.hold(ctx, "2", "HALF", "1m")
        second = await valves.ended(ctx, "2")
        valves.hold(ctx, "2", "OPEN", "1m")
        valves.release(ctx, "2")
        return [await first, second, await valves.ended(ctx, "2")]

    garden = Garden(flow)
    garden.report("HALF")
    garden.sim.advance("1m")
    assert garden.outcome() == ["released", "expired", "released"]


def test_abandoned_waits_leave_no_trace():
    async def flow(ctx, valves):
        with pytest.raises(Timeout):
            await valves.confirmed(ctx, "2", timeout="1s")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(valves.ended(ctx, "2"), 1)
        await race(valves.ended(ctx, "2"), ctx.sleep("1s"))
        await ctx.receive("next")
        await race(valves.ended(ctx, "2"), ctx.receive("next"))
        return "done"

    garden = Garden(flow)
    garden.sim.advance("3s")
    garden.report("OPEN")
    garden.sim.cancel("valve-2")
    garden.next()
    assert garden.outcome() == "done"


def test_cleanup_can_follow_a_hold():
    async def flow(ctx, valves):
        try:
            await valves.ended(ctx, "2")
        finally:
            async with ctx.cleanup():
                reason = await valves.ended(ctx, "2")
                valves.hold(ctx, "2", "CLOSE", "1m")
                await valves.confirmed(ctx, "2")
                raise Failure(reason)

    garden = Garden(flow)
    garden.report("OPEN")
    garden.sim.cancel("r")
    assert garden.outcome() is None
    garden.report("CLOSE")
    assert garden.outcome() == "released"


def test_an_abort_ignores_the_answer():
    async def flow(ctx, valves):
        await valves.confirmed(ctx, "2")
        raise KeyError("bug")

    garden = Garden(flow, unattended=True)
    garden.report("OPEN")
    garden.sim.advance("1s")
    assert "KeyError" in garden.outcome()
    assert garden.sim.messages[-1].payload == "CLOSE"


def test_a_restarted_workflow_follows_its_hold():
    async def flow(ctx, valves):
        await race(valves.ended(ctx, "2"), ctx.receive("next"))
        ctx.restart(True)

    garden = Garden(flow)
    garden.next()
    assert garden.outcome() is None
    garden.sim.cancel("valve-2")
    assert garden.outcome() == "cancelled"


@pytest.mark.parametrize("loser", ["stays", "is cancelled", "is renewed"])
def test_a_loop_of_races_never_misses_the_end(loser):
    async def flow(ctx, valves):
        oldest = valves.ended(ctx, "2")
        while True:
            waits = [valves.ended(ctx, "2"), ctx.receive("next")]
            done, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            if reason := await done.pop():
                return [await oldest, reason]
            if loser == "is cancelled":
                pending.pop().cancel()
            elif loser == "is renewed":
                valves.hold(ctx, "2", "OPEN", "1h")

    garden = Garden(flow)
    garden.report("OPEN")
    for _ in range(20):
        garden.next()

    state, questions = garden.sim.state("r"), [command for command in garden.sim.commands if command.type == "ended"]
    assert (sorted(state["waiting"]), state.get("open", [])) == (["device valve-2 to end the hold", "receive next"], [])
    assert len(questions) == (21 if loser == "is renewed" else 1)
    garden.cut_off()
    assert garden.outcome() == ["cut_off", "cut_off"]


async def unknown_device(ctx, valves):
    with contextlib.suppress(ValueError):
        await valves.ended(ctx, "9")


async def forgotten_await(ctx, valves):
    valves.confirmed(ctx, "2")
    ctx.publish("notify", "open")


@pytest.mark.parametrize(
    ("flow", "error"), [(unknown_device, "valve has no device '9'"), (forgotten_await, "no effect without await")]
)
def test_a_mistake_pauses_the_run(flow, error):
    with pytest.raises(Paused, match=error) as raised:
        Garden(flow)
    assert "test_follow.py" in str(raised.value)


def test_a_handler_cannot_wait():
    app = App()
    valves = app.devices("valve", ["2"], command="{}/set", report="{}/state", rest="CLOSE")

    @app.agent
    class Rain:
        @on("stop")
        def stop(self, ctx):
            valves.ended(ctx, "2")

    with pytest.raises(Paused, match="a handler cannot wait"):
        Sim(app).send("rain", "r", "stop")


@pytest.mark.parametrize("end", ["unplugged", "tripped", "cancelled"])
def test_the_charging_session_of_the_reference(end):
    app, bills = App(), []
    names = {
        "__name__": __name__,
        "app": app,
        "asyncio": asyncio,
        "contactors": app.devices("contactor", ["a"], command="{}/set", report="{}/state", rest="OFF"),
    }

    @app.tool
    def read_meter(station: str) -> int:
        return 7

    @app.tool
    def bill(station: str, kwh: int) -> None:
        bills.append(kwh)

    reference = (TESTDATA.parents[1] / "docs" / "reference" / "sdk-stopping.md").read_text()
    code = re.search(r"## Cleanup\n.*?```python\n(.*?)```", reference, re.S)[1]
    exec(compile(code, __file__, "exec"), {**names, "read_meter": read_meter, "bill": bill})

    sim = Sim(app)
    sim.publish("a/state", "OFF")
    sim.send("session", "r", "start", "a")
    sim.publish("a/state", "ON")
    sim.advance("1h")
    assert (sim.progress("r"), bills) == ("charging", [])

    if end == "unplugged":
        sim.send("session", "r", "unplugged")
    elif end == "tripped":
        sim.publish("a/state", "OFF")
    else:
        sim.cancel("r")
    events = [event.type for event in sim.events if event.type.startswith("workflow.")]
    assert (bills, events) == ([7], ["workflow.failed" if end == "cancelled" else "workflow.done"])
