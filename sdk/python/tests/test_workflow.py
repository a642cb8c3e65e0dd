import asyncio
import contextlib
import logging
import threading
from dataclasses import dataclass
from datetime import timedelta

import pytest
import shop
from conftest import app_of, step

from postrider import App, Failure, Paused, Sim, Timeout, on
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


@pytest.mark.parametrize("decide", [lambda sim: sim.reject("pay"), lambda sim: sim.advance("1m")])
def test_a_rejection_or_a_timeout_is_not_retried(app, decide):
    @app.tool(approve=True)
    def pay():
        pass

    @app.workflow
    async def flow(ctx):
        await ctx.call(pay, retry=3, timeout="1m")

    sim = Sim(app)
    sim.send("flow", "r", "start")
    decide(sim)
    assert sim.status("r") == "failed"


def test_a_timeout_does_not_pass_an_uncertain_call():
    async def flow(ctx):
        ctx.undo("release")
        return await ctx.call("pay", timeout="1m")

    sim = Sim(app_of(flow), pay=lambda args: 1 / 0, release=lambda args: None)
    sim.send("flow", "r", "start")
    sim.advance("1d")
    assert (sim.calls, sim.uncertain) == (["pay"], ["pay"])
    sim.resolve("pay", "receipt")
    assert sim.result("r") == "receipt"


def test_undo_waits_for_a_call_without_await_and_retries():
    async def flow(ctx):
        ctx.undo("release", retry=1)
        ctx.call("pay")
        raise Failure("no")

    def release(args):
        if sim.calls.count("release") == 1:
            raise Failure("busy")

    sim = Sim(app_of(flow), pay=lambda args: 1 / 0, release=release)
    sim.send("flow", "r", "start")
    assert sim.calls == ["pay"]
    sim.resolve("pay")
    sim.cancel("r")
    sim.advance("1s")
    assert (sim.calls, sim.error("r")) == (["pay", "release", "release"], "no")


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


def test_a_cancellation_overrides_a_restart():
    async def flow(ctx):
        ctx.undo("release")
        ctx.call("pay")
        ctx.restart()

    sim = Sim(app_of(flow), pay=lambda args: 1 / 0, release=lambda args: None)
    sim.send("flow", "r", "start")
    sim.cancel("r")
    sim.resolve("pay")
    assert (sim.status("r"), sim.calls) == ("failed", ["pay", "release"])


def test_a_late_answer_is_reported_and_satisfies_nothing(app):
    @app.workflow
    async def slow(ctx):
        await ctx.sleep("2h")
        return "late"

    @app.workflow
    async def flow(ctx):
        with pytest.raises(Timeout):
            await ctx.ask("slow", "a", "start", timeout="1h")
        await ctx.ask("nobody@hq", "b", "question")

    sim = Sim(app)
    sim.send("flow", "r", "start")
    sim.advance("3h")
    assert [e.type for e in sim.events if e.run == "r"] == ["workflow.late_result"]
    assert sim.state("r")["waiting"] == ["ask nobody@hq question"]


def test_a_send_gets_no_answer(app):
    @app.agent
    class Echo:
        @on("say")
        def say(self, ctx, text):
            return text

    @app.workflow
    async def flow(ctx):
        ctx.send("echo", "e", "say", "hi", delay="1m")

    sim = Sim(app)
    sim.send("flow", "r", "start")
    sim.advance("1m")
    assert (sim.commands, sim.status("e"), sim.dead_letters) == ([("echo", "e", "say", "hi")], "idle", [])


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


@pytest.mark.parametrize("error", ["the tool ran, but its result exceeds", "the call was performed, but its result is"])
def test_a_tool_that_ran_without_a_usable_result_is_not_retried(error):
    async def flow(ctx):
        await ctx.call("pay", retry=3)

    def pay(args):
        raise Failure(error)

    sim = Sim(app_of(flow), pay=pay)
    sim.send("flow", "r", "start")
    assert (sim.status("r"), sim.calls) == ("failed", ["pay"])


def test_a_timeout_of_zero_performs_nothing():
    async def flow(ctx):
        try:
            await ctx.call("pay", timeout=0)
        except TimeoutError as timeout:
            return str(timeout)

    sim = Sim(app_of(flow), pay=lambda args: None)
    sim.send("flow", "r", "start")
    assert (sim.result("r"), sim.calls) == ("call pay timed out", [])


def test_a_workflow_that_swallows_a_cancellation_still_compensates():
    async def flow(ctx):
        ctx.undo("refund")
        with contextlib.suppress(BaseException):
            await ctx.receive("delivered")
        return "delivered"

    sim = Sim(app_of(flow), refund=lambda args: None)
    sim.send("flow", "r", "start")
    sim.cancel("r", "lost")
    assert (sim.error("r"), sim.calls) == ("cancelled: lost", ["refund"])


def test_a_cancellation_during_the_last_call_lets_the_workflow_finish():
    async def flow(ctx):
        ctx.undo("refund")
        return await ctx.call("ship")

    sim = Sim(app_of(flow), ship=lambda args: 1 / 0)
    sim.send("flow", "r", "start")
    sim.cancel("r")
    sim.resolve("ship", "shipped")
    assert (sim.result("r"), sim.calls) == ("shipped", ["ship"])
