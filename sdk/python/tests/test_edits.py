"""Edits that leave a workflow's operations as they are, but change their meaning."""

from dataclasses import field, make_dataclass

import pydantic
import pytest
from conftest import app_of, step

from postrider import Paused, Sim


def dataclass_with(class_name="Order", **defaults):
    def declared(value):
        return field(default_factory=value.copy) if isinstance(value, list) else value

    return make_dataclass(class_name, [(name, type(value), declared(value)) for name, value in defaults.items()])


def model_with(class_name="Order", **defaults):
    return pydantic.create_model(class_name, **{name: (type(value), value) for name, value in defaults.items()})


def shop(Order, in_code=False):
    async def flow(ctx):
        while True:
            orders = await ctx.receive("orders", list[Order])
            order = Order() if in_code else orders[0]
            ctx.publish("charge", {"order": order})
            ctx.undo(ctx.publish, "refund", {"order": order})

    return app_of(flow)


def amounts(sim):
    return [message.payload["order"]["cents"] for message in sim.messages]


@pytest.mark.parametrize("declare", [dataclass_with, model_with])
@pytest.mark.parametrize("old, new", [(500, 900), ([], [900]), ([500], [])])
@pytest.mark.parametrize("name", ["Order", "Purchase"])
def test_an_input_keeps_the_default_of_its_time(declare, old, new, name):
    sim = Sim(shop(declare(cents=old)))
    sim.send("flow", "r", "start")
    sim.send("flow", "r", "orders", [{}])
    sim.send("flow", "r", "orders", [{"cents": new}])
    sim.deploy(shop(declare(name, cents=new, note="added")))
    sim.send("flow", "r", "orders", [{}])
    sim.cancel("r")
    assert (amounts(sim), [e.type for e in sim.events]) == ([old, new, new, new, new, old], ["workflow.failed"])


@pytest.mark.parametrize("declare", [dataclass_with, model_with])
def test_a_changed_default_in_an_argument_is_a_mismatch(declare):
    sim = Sim(shop(declare(cents=500), in_code=True))
    sim.send("flow", "r", "start")
    sim.send("flow", "r", "orders", [])
    sim.deploy(shop(declare(cents=900), in_code=True))
    with pytest.raises(Paused, match="does not match"):
        sim.send("flow", "r", "orders", [])
    sim.cancel("r")
    assert amounts(sim) == [500, 500]


def bank(refunds, default, hint=str, topic="opened", undo=True):
    async def flow(ctx):
        ctx.undo(refund, "o1") if undo else ctx.call(refund, "o1")
        ctx.publish(topic, 1)
        await ctx.receive("never")

    app = app_of(flow)

    @app.tool(approve=not undo)
    def refund(order: hint, how=default, token="secret"):
        refunds.append(how)

    return app


@pytest.mark.parametrize("topic", ["opened", "a mismatch"])
@pytest.mark.parametrize("old, new", [(500, 900), (False, True), (None, 900), (500, "all")])
def test_an_undo_keeps_the_default_of_its_tool(old, new, topic):
    refunds = []
    sim = Sim(bank(refunds, old))
    sim.send("flow", "r", "start")
    sim.deploy(bank(refunds, new, topic=topic))
    sim.cancel("r")
    assert refunds == [old] and "secret" not in str(sim.state("r"))


@pytest.mark.parametrize(
    "edit, problem",
    [
        ({"default": "USD"}, "relies on the default of the parameter how of refund"),
        ({"hint": int}, "the undo list has invalid arguments for the tool refund: order: expected"),
        ({"hint": int, "undo": False}, "an unfinished call has invalid arguments for the tool refund: order"),
    ],
)
def test_the_check_refuses_a_tool_that_would_misread_a_call(edit, problem):
    options = {"default": "EUR", "undo": edit.get("undo", True)}
    sim = Sim(bank([], **options))
    sim.send("flow", "r", "start")
    sim.deploy(bank([], **options), force=False)
    with pytest.raises(ValueError, match=problem):
        sim.deploy(bank([], **{**options, **edit}), force=False)


def logged(function):
    def wrapper():
        return function()

    return wrapper


def transfer(first, second):
    source = f"""
async def flow(ctx):
    def lookup(who):
        return lambda: who
    await ctx.run({first})
    await ctx.receive("next")
    await ctx.run({second})
    await ctx.receive("end")
"""
    names = {"payer": {"iban": 1}, "payee": {"iban": 2}, "a": logged(int), "b": logged(str)}
    exec(compile(source, "transfer.py", "exec"), names)
    return app_of(names["flow"])


PAYER, PAYEE = 'lambda: "payer"', 'lambda: "payee"'


@pytest.mark.parametrize(
    "old, new, passed, refused",
    [
        ((PAYER, PAYEE), (PAYEE, PAYER), 2, True),
        ((PAYER, PAYEE), (PAYEE, PAYER), 1, True),
        (("lookup(1)", "lookup(2)"), ("lookup(2)", "lookup(1)"), 2, True),
        ((PAYER, PAYEE), ("\n lambda : (\n'payer')", PAYEE), 2, False),
        ((PAYER, PAYEE), ("lambda: 1", "lambda: 2"), 2, False),
        (("payer.copy", "payee.copy"), ("payee.copy", "payer.copy"), 2, True),
        (("payer.copy", "payee.copy"), ("dict(payer).copy", "payee.copy"), 2, False),
        (("a", "b"), ("b", "a"), 2, True),
        ((PAYER, PAYER), ("lambda: 1", PAYER), 2, False),
    ],
)
def test_an_unnamed_function_may_change_but_not_move(old, new, passed, refused):
    sim = Sim(transfer(*old))
    for type in ("start", "next")[:passed]:
        sim.send("flow", "r", type)
    error = step(transfer(*new), "flow", sim.state("r"), replay="check").get("error")
    assert "transfer.py:5 has a function" in error["message"] if refused else error is None


def test_a_recorded_function_is_refused_at_a_new_position():
    sim = Sim(transfer("lookup(1)", "lookup(2)"))
    sim.send("flow", "r", "start")
    sim.deploy(transfer("lookup(2)", "lookup(1)"))
    with pytest.raises(Paused, match="changed places"):
        sim.send("flow", "r", "next")
