import asyncio
import contextlib
import itertools
import json
import logging
import threading
from dataclasses import dataclass, field
from datetime import timedelta

import pydantic
import pytest
import shop
from conftest import TESTDATA, line_of, step

from postrider import App, Failure, Paused, Sim, Timeout, _json, _step, on


@pytest.mark.parametrize("path", sorted((TESTDATA / "journals").glob("*.json")), ids=lambda path: path.name)
def test_stored_journals_continue(path):
    for name, case in json.loads(path.read_text()).items():
        app = shop.build(case["app"], lambda line: pytest.fail(f"{line} was executed"))
        assert json.loads(app._step(case["request"])) == case["reply"], name


def test_checksums_are_stable():
    for value, checksum in json.loads((TESTDATA / "checksums.json").read_text()):
        assert _json.checksum(value) == checksum, value


def test_nobody_decides():
    sim = Sim(shop.build(1, lambda line: 1), charge=lambda o, cents: "receipt")
    sim.send("order", "o1", "start", {"id": "o1", "customer": "c1", "cents": 1250})
    sim.advance("25h")
    assert sim.calls[-2:] == ["refund", "release"]
    assert sim.events[-1].data == {"cause": "timeout", "error": "receive decision timed out"}


def app_of(function):
    app = App()
    app.workflow(name="flow")(function)
    return app


def test_a_mismatch_names_the_line():
    async def old(ctx, n: int):
        await ctx.receive("a", int)
        ctx.publish("lamp", "on")
        await ctx.receive("b")

    async def inserts(ctx, n: int):
        await ctx.sleep("1s")  # inserts

    async def returns(ctx, n: int):
        await ctx.receive("a", int)
        return 1  # returns

    async def waits(ctx, n: int):
        first = ctx.receive("a", int)
        await first
        ctx.publish("lamp", "on")
        await ctx.gather(first, first)
        await ctx.receive("b", timeout="1h")  # waits

    async def takes_another(ctx, n: int):
        await ctx.receive("a", int, match=lambda n: n > 1)  # takes_another

    async def refuses(ctx, n: int):
        await ctx.receive("a", str)  # refuses

    async def start(ctx, n: str):  # start
        pass

    for new in (inserts, returns, waits, takes_another, refuses, start):
        sim = Sim(app_of(old))
        sim.send("flow", "r", "start", 1)
        sim.send("flow", "r", "a", 1)
        sim.deploy(app_of(new))
        with pytest.raises(Paused, match=f"does not match the run's journal: {line_of(new.__name__)} now"):
            sim.send("flow", "r", "b")

        sim.deploy(app_of(old))
        sim.resume("r")
        assert (sim.status("r"), sim.messages, sim.dead_letters) == ("done", [("lamp", "on")], [])


def test_events_durations_and_later_code_may_change():
    async def old(ctx):
        await ctx.receive("a", timeout="1h")
        await ctx.receive("b")

    async def new(ctx):
        ctx.emit("started")
        await ctx.receive("a", timeout="2h")
        return await ctx.receive("c")

    sim = Sim(app_of(old))
    sim.send("flow", "r", "start")
    sim.deploy(app_of(new))
    sim.send("flow", "r", "a")
    sim.send("flow", "r", "c", 3)
    assert [e[1:] for e in sim.events] == [("workflow.done", 3)]


def test_a_replay_check_applies_nothing():
    ran = []

    async def flow(ctx):
        await ctx.run(lambda: ran.append(1))

    async def other(ctx):
        await ctx.sleep("1s")

    state = step(app_of(flow), "flow", None, {"type": "start", "data": None})["state"]
    assert step(app_of(flow), "flow", state, replay="check") == {"id": "default/r/b/1/i"}
    assert "does not match" in step(app_of(other), "flow", state, replay="check")["error"]["message"]
    assert step(app_of(flow), "flow", state, replay="step")["error"]["code"] == "pause"
    assert ran == []


@pytest.mark.parametrize(
    "state, problem", [({"n": 1}, "another kind of agent"), ({"postrider_journal": 2}, "version 2; update this SDK")]
)
def test_a_foreign_state_pauses_the_run(state, problem):
    async def flow(ctx):
        pass

    error = step(app_of(flow), "flow", state, {"type": "start", "data": None})["error"]
    assert error["code"] == "pause" and problem in error["message"]


def test_an_old_node_is_refused():
    assert "0.3.0" in step(App(), "flow", features=[])["error"]["message"]


def test_a_bugs_text_stays_out_of_the_published_message():
    async def flow(ctx):
        raise KeyError("secret")  # bug

    error = step(app_of(flow), "flow", None, {"type": "start", "data": None})["error"]
    assert (error["code"], error["message"]) == ("pause", f"KeyError at {line_of('bug')}")
    assert "KeyError: 'secret'" in error["detail"] and "postrider/_" not in error["detail"]


def test_a_bug_in_a_branch_stops_the_other_branches():
    async def flow(ctx):
        async def broken():
            raise KeyError

        async def acts():
            ctx.publish("lamp", "on")

        await ctx.gather(broken(), acts())

    sim = Sim(app_of(flow))
    with pytest.raises(Paused, match="KeyError"):
        sim.send("flow", "r", "start")
    assert sim.messages == []


def test_operation_ids_differ_on_another_branch():
    async def flow(ctx):
        await ctx.call("pay")

    start = {"type": "start", "data": None}
    ids = {step(app_of(flow), "flow", None, start, id=f"default/r/{branch}/1/i")["calls"][0]["id"] for branch in "aab"}
    assert len(ids) == 2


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


def test_wrong_arguments_are_a_bug_and_not_a_failure(app):
    @app.tool
    def charge(cents: int, timeout: int = 0):
        pass

    mistakes = {
        "cents: expected integer, got string": lambda ctx: ctx.call(charge, "12"),
        "cents: is missing": lambda ctx: ctx.undo(charge),
        "takes 2 arguments": lambda ctx: ctx.call(charge, 1, 2, 3),
        "timeout= is ambiguous": lambda ctx: ctx.call(charge, 1, timeout=5),
        "print is not a tool": lambda ctx: ctx.call(print),
        "is an await missing": lambda ctx: ctx.call(charge, ctx.call(charge, 1)),
        "is not its result": lambda ctx: not ctx.receive("x"),
        "not its result": lambda ctx: f"{ctx.call(charge, 1)}",
        "its result; is an await": lambda ctx: ctx.call(charge, 1) != "declined",
        r"must be performed with ctx.call\(charge": lambda ctx: charge(1),
        "is not a duration": lambda ctx: ctx.sleep("5 minutes"),
        r"write ctx.gather\(\*": lambda ctx: ctx.gather([ctx.call(charge, 1)]),
        "needs a function": lambda ctx: ctx.run(42),
    }

    @app.workflow
    async def flow(ctx, name: str):
        ctx.undo(charge, -1)
        mistakes[name](ctx)

    sim = Sim(app)
    for i, problem in enumerate(mistakes):
        with pytest.raises(Paused, match=problem):
            sim.send("flow", f"r{i}", "start", problem)
    assert sim.calls == []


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


@pytest.mark.parametrize("use", [lambda ctx: ctx.emit("x"), lambda ctx: ctx.sleep("1s"), lambda ctx: ctx.undo("x")])
def test_run_cannot_use_the_context(use):
    async def flow(ctx):
        await ctx.run(lambda: use(ctx))

    with pytest.raises(Paused, match="must not use ctx"):
        Sim(app_of(flow)).send("flow", "r", "start")


def test_run_sends_heartbeats(monkeypatch):
    monkeypatch.setattr(_step, "_HEARTBEAT_SECONDS", 0.001)
    beat = threading.Event()

    async def flow(ctx):
        await ctx.run(lambda: beat.wait(60))

    app = app_of(flow)
    request = {"id": "i", "tenant": "t", "run": "r", "agent": "flow", "step": 2, "now": "", "input": None}
    request["state"] = step(app, "flow", None, {"type": "start", "data": None})["state"]
    assert app._agents["flow"].step(request, beat.set)["state"]["next"]["data"] is True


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


def test_a_caught_mistake_still_pauses_the_run(app):
    @app.tool
    def charge(cents: int):
        pass

    @app.workflow
    async def flow(ctx):
        while True:
            try:
                await ctx.call(charge, "12")  # mistake
            except Exception:
                ctx.publish("alarm", "declined")

    sim = Sim(app)
    with pytest.raises(Paused, match=f"TypeError at {line_of('mistake')}"):
        sim.send("flow", "r", "start")
    assert sim.messages == []


def test_a_broken_validator_fails_the_call_without_invoking_the_tool(app):
    @dataclass
    class Amount:
        def __post_init__(self):
            raise KeyError("currency")

    @app.tool
    def charge(amount: Amount):
        pytest.fail("invoked")

    @app.workflow
    async def flow(ctx):
        await ctx.call("charge", amount={})

    sim = Sim(app)
    sim.send("flow", "r", "start")
    assert sim.error("r").startswith("invalid arguments: KeyError at ")


@pytest.mark.parametrize("wait", ["sleep", "receive"])
@pytest.mark.parametrize("act", [lambda ctx: ctx.call("close"), lambda ctx: ctx.publish("valve", "off")])
def test_acting_after_a_wait_without_await_pauses_the_run(wait, act):
    async def flow(ctx):
        getattr(ctx, wait)("1h")  # forgotten
        act(ctx)

    sim = Sim(app_of(flow), close=lambda args: None)
    with pytest.raises(Paused, match=f"{line_of('forgotten')}: ctx.{wait} has no effect without await"):
        sim.send("flow", "r", "start")
    assert (sim.calls, sim.messages) == ([], [])


def test_a_wait_may_be_awaited_later_or_never():
    async def flow(ctx):
        minimum, unused = ctx.sleep("1h"), ctx.receive("veto")
        await ctx.call("heat")
        del unused
        await minimum
        await ctx.call("cool")
        return ctx.call("cool")  # result

    sim = Sim(app_of(flow), heat=lambda args: None, cool=lambda args: None)
    sim.send("flow", "r", "start")
    assert sim.calls == ["heat"]
    with pytest.raises(Paused, match=f"{line_of('result')}: the workflow's result is invalid.*await missing"):
        sim.advance("1h")
    assert sim.calls == ["heat", "cool"]


@pytest.mark.parametrize("kind", ["dataclass", "pydantic"])
def test_a_default_from_a_factory_keeps_its_value(app, kind):
    numbers = itertools.count()

    @dataclass
    class Plain:
        id: int = field(default_factory=lambda: next(numbers))

    class Model(pydantic.BaseModel):
        id: int = pydantic.Field(default_factory=lambda: next(numbers), alias="ID")
        limit: timedelta = pydantic.Field(default_factory=lambda: timedelta(hours=1))

    Job = Plain if kind == "dataclass" else Model

    @app.tool
    def act(job: Job):
        performed.append(job.id)

    @app.workflow
    async def flow(ctx, first: Job):
        (second,) = await ctx.receive("more", list[Job])
        for job in (first, second, await ctx.ask("hq@hq", "r", "job", answer=Job)):
            await ctx.call(act, job)
            ctx.undo(act, job)
        raise Failure("undo")

    performed = []
    sim = Sim(app, hq=lambda type, data: {})
    sim.send("flow", "r", "more", [{}])
    sim.send("flow", "r", "start", {})
    assert (sim.status("r"), len(set(performed)), performed) == ("failed", 3, performed[::-1])


def test_a_hidden_field_is_refused_except_in_an_event():
    class Login(pydantic.BaseModel):
        password: list[pydantic.SecretStr] = []
        token: str = pydantic.Field(default="", exclude=True)

    async def flow(ctx, login: Login):
        ctx.emit("seen", login)
        await ctx.receive("go")
        await ctx.call("connect", login)

    sim = Sim(app_of(flow))
    for field_name, value in (("password", ["hunter2"]), ("token", "hunter2")):
        sim.send("flow", field_name, "start", {field_name: value})
        with pytest.raises(Paused, match=f"Login.{field_name} is"):
            sim.send("flow", field_name, "go")
    assert len(sim.events) == 2 and "hunter2" not in str(sim.events)


def test_run_cannot_perform_a_tool(app):
    @app.tool(approve=True)
    def pay():
        return "paid"

    @app.workflow
    async def flow(ctx):
        await ctx.run(pay)

    with pytest.raises(Paused, match="must be performed with"):
        Sim(app).send("flow", "r", "start")
    assert pay() == "paid"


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
