import asyncio
import contextlib
import logging
import threading
from dataclasses import dataclass
from unittest.mock import Mock

import pytest
import shop
from conftest import Shop, app_of, step

from postrider import Cancelled, Sim, Timeout
from postrider._base import output as _output


def test_nobody_decides():
    sim = Sim(shop.build(1, lambda line: 1), charge=lambda o, cents: "receipt")
    sim.send("order", "o1", "start", {"id": "o1", "customer": "c1", "cents": 1250})
    sim.advance("25h")
    assert sim.calls[-2:] == ["refund", "release"]
    assert sim.events[-1].data == {"cause": "timeout", "error": "receive decision timed out"}


def test_results_have_their_declared_types(app):
    @dataclass
    class Receipt:
        number: int

    @app.tool
    async def charge() -> Receipt:
        await asyncio.sleep(0)
        return Receipt(1)

    def read() -> Receipt:
        return Receipt(2)

    @app.workflow
    async def flow(ctx):
        receipts = await ctx.gather(ctx.call(charge), ctx.run(read), ctx.ask("bank@hq", "b", "copy", answer=Receipt))
        return [receipt.number for receipt in receipts]

    sim = Sim(app, bank=lambda type, data: {"number": 3})
    sim.send("flow", "r", "start")
    assert sim.result("r") == [1, 2, 3]


def test_run_sends_heartbeats(monkeypatch):
    monkeypatch.setattr(_output, "_HEARTBEAT_SECONDS", 0.001)
    beat = threading.Event()

    async def flow(ctx):
        await ctx.run(lambda: beat.wait(60))

    app = app_of(flow)
    request = {"id": "i", "tenant": "t", "run": "r", "agent": "flow", "step": 2, "now": "", "input": None}
    request["state"] = step(app, "flow", None, {"type": "start", "data": None})["state"]
    assert app._program.agents["flow"].step(request, beat.set)["state"].parse()["next"]["data"] is True


@pytest.mark.parametrize("replay", [None, "check"])
def test_only_a_slow_replay_sends_heartbeats(monkeypatch, replay):
    now, seconds_per_entry = 0, 0
    monkeypatch.setattr(_output, "monotonic", lambda: now)

    async def flow(ctx):
        nonlocal now
        while True:
            now += seconds_per_entry
            await ctx.receive("go")

    app, state = app_of(flow), None
    for type in ["start", "go", "go", "go"]:
        state = step(app, "flow", state, {"type": type, "data": None})["state"]
    request = {"id": "i", "tenant": "t", "run": "r", "agent": "flow", "step": 5, "now": "", "input": None}

    for seconds_per_entry, expected in [(0, 0), (0.125, 2), (1, 4)]:
        heartbeat = Mock()
        app._program.agents["flow"].step({**request, "state": state, "replay": replay}, heartbeat)
        assert heartbeat.call_count == expected, seconds_per_entry


def test_a_replay_prints_and_logs_nothing(capsys, caplog):
    async def flow(ctx):
        print("once")
        logging.warning("once")
        try:
            await ctx.receive("a")
            await ctx.receive("b")
        finally:
            print("end")

    sim = Sim(app_of(flow))
    for type in ("start", "a", "b"):
        sim.send("flow", "r", type)
    assert (capsys.readouterr().out, caplog.messages) == ("once\nend\n", ["once"])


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
