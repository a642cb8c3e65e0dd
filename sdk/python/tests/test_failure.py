"""A Failure keeps its class and its members on the way to a workflow."""

from dataclasses import dataclass

import pytest

from postrider import Failure, Sim, Timeout, on
from postrider._values import failure as _failure


class Declined(Failure):
    pass


class Stolen(Declined):
    def __init__(self, card):
        super().__init__(f"{card} is stolen", code="stolen", data={"card": card}, retry=False)
        self.card, self.response = card, object()


@pytest.mark.parametrize("way", ["call", "run", "handler", "child"])
def test_a_final_failure_arrives_whole_and_is_not_retried(app, way):
    attempts = []

    def decline():
        attempts.append(way)
        raise Stolen("c1")

    charge = app.tool(name="charge")(lambda: decline())

    @app.agent
    class Bank:
        @on("pay")
        def pay(self, ctx):
            decline()

    @app.workflow
    async def child(ctx):
        await ctx.call(charge)

    @app.workflow
    async def flow(ctx):
        try:
            await {
                "call": lambda: ctx.call(charge, retry=2, backoff=0),
                "run": lambda: ctx.run(decline, retry=2, backoff=0),
                "handler": lambda: ctx.ask("bank", "b", "pay"),
                "child": lambda: ctx.ask("child", "c", "start"),
            }[way]()
        except Declined as e:
            await ctx.sleep(0)
            return [type(e) is Stolen, str(e), e.code, e.data, e.retry, e.card]

    sim = Sim(app)
    sim.send("flow", "r", "start")
    assert (sim.result("r"), attempts) == ([True, "c1 is stolen", "stolen", {"card": "c1"}, False, "c1"], [way])


def carried(error):
    answer = _failure.answer(error)
    return _failure.rebuild(answer["error"], answer.get("failure"))


def test_unusual_classes_keep_their_text():
    @dataclass
    class Coded(Failure):
        code: int
        reason: str

    class Decorated(Failure):
        def __str__(self):
            return f"bank: {self.args[0]}"

    class Slow(Timeout):
        pass

    twins = [type("Twin", (Failure,), {}) for _ in range(2)]
    for error in (Coded(5, "no"), Decorated("no"), Slow("late"), twins[0]("a"), twins[1]("b")):
        got = carried(error)
        assert isinstance(got, type(error)) and (str(got), got.code) == (str(error), error.code)


def test_what_cannot_arrive(capsys):
    assert (type(carried(Timeout("late"))), carried(Timeout("late")).code) == (Failure, "timeout")
    assert isinstance(_failure.rebuild("no", {"class": ["Unknown", "Declined"]}), Declined)
    for malformed in ("text", {"class": 1, "fields": 2}, {"class": [[]]}):
        assert type(_failure.rebuild("no", malformed)) is Failure

    got = carried(Failure("no", data="x" * 40_000, retry=False))
    assert (got.data, got.retry) == (None, False) and "loses its data" in capsys.readouterr().err
