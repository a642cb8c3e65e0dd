from dataclasses import dataclass, field
from datetime import timedelta

import pytest
from conftest import step

from postrider import App, Sim, on

MESSAGE = {"type": "message", "data": None}


def test_new_fields_get_defaults_and_unknown_ones_are_kept(app):
    @dataclass
    class Room:
        lit: bool = False

    @app.agent
    class House:
        visits: int = 0
        hall: Room = field(default_factory=Room)
        seen: set[str] = set()  # noqa: RUF012
        last: float = None

        @on("message")
        def message(self, ctx):
            self.hall.lit = True
            self.seen |= {"b", "a"}

    state = step(app, "house", {"newer": [1], "hall": {"dimmed": 3}}, MESSAGE)["state"]
    assert state == {"newer": [1], "visits": 0, "hall": {"dimmed": 3, "lit": True}, "seen": ["a", "b"], "last": None}
    assert House().seen == set()


def test_migrate_converts_an_old_state(app):
    @app.agent
    class Room:
        celsius: float = 0

        @staticmethod
        def migrate(old):
            if "fahrenheit" in old:
                old["celsius"] = (old.pop("fahrenheit") - 32) / 1.8

        @on("message")
        def message(self, ctx):
            self.celsius += 1

    state = step(app, "room", {"fahrenheit": 50}, MESSAGE)["state"]
    assert (state, step(app, "room", state, MESSAGE)["state"]) == ({"celsius": 11}, {"celsius": 12})

    error = step(app, "room", {"celsius": "warm"}, MESSAGE)["error"]
    assert error["code"] == "pause" and "state.celsius: expected number, got string" in error["message"]
    assert "journal of a workflow" in step(app, "room", {"postrider_journal": 1}, MESSAGE)["error"]["message"]


def test_schedules_of_all_apps_tick(app):
    @app.agent
    class Clock:
        @on(schedule="@every 1h")
        def tick(self, ctx):
            ctx.emit("tick")

    sim = Sim(app, App())
    sim.advance("90m")
    assert sim.events == [("clock", "tick", None)]


def declare(*triggers, annotations=None):
    def method(trigger):
        return trigger(lambda self, ctx: None)

    members = {f"m{i}": method(trigger) for i, trigger in enumerate(triggers)}
    app = App()
    app.agent(type("Agent", (), {**members, "__annotations__": annotations or {}}))
    Sim(app)
    return app


@pytest.mark.parametrize("max_age, ms", [(timedelta(milliseconds=1), 1), (1.5, 1500)])
def test_max_age_takes_any_duration(max_age, ms):
    rules = declare(on("a/b", max_age=max_age))._program.describe()["subscriptions"]
    assert rules == [{"filter": "a/b", "agent": "agent", "run": "agent", "max_age_ms": ms}]


@pytest.mark.parametrize(
    "mistake, problem",
    [
        (lambda: declare(), "has no handler"),
        (lambda: declare(on("a"), on("a")), "two handlers for a"),
        (lambda: declare(on("a/+", run="{1}"), on("a/#")), "overlap"),
        (lambda: declare(on("a"), annotations={"n": int}), "Agent.n needs a default"),
        (lambda: declare(on(result=print)), "print is not a tool"),
        (lambda: declare(on(schedule="61 * * * *")), "invalid field '61'"),
        (lambda: on("a/#/b"), "not an MQTT filter"),
        (lambda: on("a/b", max_age=True), "max_age: True is not a duration"),
        (lambda: on("a/b", max_age=-1), "at least 1ms"),
        (lambda: on("bell", retained=False), "write topic='bell'"),
        (lambda: on(print), "needs one input type"),
        (lambda: on("a", run="r"), "run= applies only"),
        (lambda: App().tool(lambda: None), "set name="),
        (lambda: App().tool("charge"), "give a name as a keyword"),
        (lambda: App().tool(name="t")(lambda *args: None), "cannot be passed by name"),
        (lambda: App().workflow(name="w")(lambda ctx: None), "must be an async function"),
    ],
)
def test_wrong_declarations_are_refused_at_once(mistake, problem):
    with pytest.raises((TypeError, ValueError), match=problem):
        mistake()


def test_sim_refuses_a_misspelled_fake_and_passes_on_a_failed_assertion(app):
    @app.tool
    def charge(cents: int):
        pass

    @app.workflow
    async def order(ctx):
        await ctx.call(charge, 1)

    def fake(amount):
        assert amount == 2

    with pytest.raises(TypeError, match="did you mean charge"):
        Sim(app, chrage=fake)
    with pytest.raises(AssertionError):
        Sim(app, charge=fake).send("order", "r", "start")
