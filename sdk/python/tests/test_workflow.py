import asyncio
import contextlib
import logging
import threading
from dataclasses import dataclass
from datetime import timedelta

import pytest
import shop
from conftest import Shop, app_of, step

from postrider import App, Cancelled, Failure, Paused, Sim, Timeout
from postrider._base import output as _output


def test_nobody_decides():
    sim = Sim(shop.build(1, lambda line: 1), charge=lambda o, cents: "receipt")
    sim.send("order", "o1", "start", {"id": "o1", "customer": "c1", "cents": 1250})
    sim.advance("25h")
    assert sim.calls[-2:] == ["refund", "release"]
    assert sim.events[-1].data == {"cause": "timeout", "error": "receive decision timed out"}


def test_now_is_the_time_of_the_entry():
    async def flow(ctx):
        started = ctx.now
        await ctx.sleep(started + timedelta(hours=2))
        slept = ctx.now
        await ctx.receive("go")
        return [(slept - started).seconds, (ctx.now - started).seconds]

    sim = Sim(app_of(flow))
    sim.send("flow", "r", "start")
    sim.advance("3h")
    sim.send("flow", "r", "go")
    assert sim.result("r") == [7200, 10800]


def test_retries_back_off():
    async def flow(ctx):
        await ctx.call("poll", retry=4, backoff="100s")

    def poll(args):
        times.append((sim.now - start).seconds)
        raise Failure("not yet")

    times = []
    sim = Sim(app_of(flow), poll=poll)
    start = sim.now
    sim.send("flow", "r", "start")
    sim.advance("1d")
    assert (times, sim.error("r")) == ([0, 100, 300, 600, 900], "not yet")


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


def test_the_result_of_run_is_committed_before_the_code_continues():
    executions = []

    def version(fixed):
        async def flow(ctx):
            value = await ctx.run(lambda: executions.append(1) or 7)
            return value if fixed else {}["bug"]

        return app_of(flow)

    sim = Sim(version(False))
    with pytest.raises(Paused):
        sim.send("flow", "r", "start")
    sim.deploy(version(True))
    sim.resume("r")
    assert (sim.result("r"), executions) == (7, [1])


def test_an_exception_in_run_retries_a_step_that_has_no_input():
    async def flow(ctx):
        ctx.emit("thinking")
        await ctx.run(lambda: 1 / 0)

    first = step(app_of(flow), "flow", None, {"type": "start", "data": None})
    assert (first["next"], first["events"][0]["type"]) == ("continue", "thinking")
    error = step(app_of(flow), "flow", first["state"])["error"]
    assert error["code"] == "retryable" and "ZeroDivisionError" in error["detail"]


def test_a_failure_in_run_is_recorded_and_retried():
    answers = [Failure("busy"), "ok"]

    async def model():
        answer = answers.pop(0)
        if isinstance(answer, Failure):
            raise answer
        return answer

    async def flow(ctx):
        return await ctx.run(model, retry=1)

    sim = Sim(app_of(flow))
    sim.send("flow", "r", "start")
    sim.advance("1s")
    assert sim.result("r") == "ok"


def test_run_sends_heartbeats(monkeypatch):
    monkeypatch.setattr(_output, "_HEARTBEAT_SECONDS", 0.001)
    beat = threading.Event()

    async def flow(ctx):
        await ctx.run(lambda: beat.wait(60))

    app = app_of(flow)
    request = {"id": "i", "tenant": "t", "run": "r", "agent": "flow", "step": 2, "now": "", "input": None}
    request["state"] = step(app, "flow", None, {"type": "start", "data": None})["state"]
    assert app._program.agents["flow"].step(request, beat.set)["state"].parse()["next"]["data"] is True


def test_restart_bounds_the_journal_drops_undo_and_still_answers():
    app = App()

    @app.workflow
    async def count(ctx, n: int):
        if n == 100:
            raise Failure("enough")
        ctx.undo("refund")
        ctx.call("tick")
        ctx.sleep("1h")
        ctx.restart(n + 1)

    @app.workflow
    async def parent(ctx):
        await ctx.ask("count", "child", "start", 0)

    sim = Sim(app, tick=lambda args: None)
    sim.send("parent", "r", "start")
    sim.advance("2h")
    assert (sim.error("r"), sim.calls, sim.dead_letters) == ("enough", ["tick"] * 100, [])
    assert len(sim.state("child")["journal"]) == 1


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


def test_a_cancellation_during_a_restart_answers_the_asker():
    async def flow(ctx):
        ctx.restart()

    question = {"type": "start", "data": None, "from": {"node": "hq", "agent": "a", "run": "p", "id": "ask:1"}}
    state = step(app_of(flow), "flow", None, question)["state"]
    reply = step(app_of(flow), "flow", state, {"type": "postrider.run.cancel", "data": {"reason": ""}}, cancelled=True)
    assert reply["next"] == "fail"
    assert reply["commands"] == [
        {"agent": "a@hq", "run": "p", "reply_to": "ask:1", "type": "reply.failure", "data": {"error": "cancelled"}}
    ]


def test_a_timeout_of_zero_performs_nothing():
    async def flow(ctx):
        try:
            await ctx.call("pay", timeout=0)
        except TimeoutError as timeout:
            return str(timeout)

    sim = Sim(app_of(flow), pay=lambda args: None)
    sim.send("flow", "r", "start")
    assert (sim.result("r"), sim.calls) == ("call pay timed out", [])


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
