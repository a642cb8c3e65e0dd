"""Mistakes in a workflow pause its run before it acts."""

from dataclasses import dataclass

import pydantic
import pytest
from conftest import app_of, line_of, step

from postrider import Paused, Sim


def test_a_bugs_text_stays_out_of_the_published_message():
    async def flow(ctx):
        raise KeyError("secret")  # bug

    error = step(app_of(flow), "flow", None, {"type": "start", "data": None})["error"]
    assert (error["code"], error["message"]) == ("pause", f"KeyError at {line_of('bug')}")
    assert "KeyError: 'secret'" in error["detail"] and "postrider/_" not in error["detail"]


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
        "undo takes a tool, ctx.send or ctx.publish": lambda ctx: ctx.undo(lambda: None),
        "cannot publish to a/#": lambda ctx: ctx.undo(ctx.publish, "a/#", 1),
        "retry and backoff apply only to a tool": lambda ctx: ctx.undo(ctx.publish, "a/b", 1, retry=1),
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
        # The traceback's indented source lines contain the text too, as the key of the mistake.
        with pytest.raises(Paused, match=rf"(?m)^(?! ).*{problem}"):
            sim.send("flow", f"r{i}", "start", problem)
    assert sim.calls == []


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


def test_pure_is_a_bool_and_only_for_handlers(app):
    with pytest.raises(TypeError, match="pure must be True or False, not 'no'"):
        app.agent(pure="no")
    with pytest.raises(TypeError, match="a workflow cannot be pure"):
        app.workflow(pure=True)
