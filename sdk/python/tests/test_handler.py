from dataclasses import dataclass, field

import pytest
from conftest import line_of, step

from postrider import App, Failure, Paused, Sim, current_call, on

MESSAGE = {"type": "message", "data": None}


def test_a_timer_replaces_the_one_of_its_name(app):
    @app.agent
    class Light:
        @on("hall/motion/+")
        def motion(self, ctx):
            ctx.timer("off", "1s")
            ctx.timer("off", "5m", ctx.topic)

        @on("stay")
        def stay(self, ctx):
            ctx.timer("off", "1m")
            ctx.cancel("off")

        @on("off")
        def off(self, ctx, topic: str):
            ctx.emit("off", [topic, ctx.now.minute])

    sim = Sim(app)
    sim.publish("hall/motion/a", {})
    sim.advance("4m")
    sim.publish("hall/motion/b", {})
    sim.advance("1h")
    sim.publish("hall/motion/c", {})
    sim.send("light", "light", "stay")
    sim.advance("1h")
    assert [e.data for e in sim.events] == [["hall/motion/b", 9]]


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


@pytest.mark.parametrize(
    "name, value, problem", [("cuont", 1, "self.cuont would be lost"), ("count", "1", "self.count: expected integer")]
)
def test_a_mistake_in_the_state_is_found_in_its_own_step(app, name, value, problem):
    @app.agent
    class Counter:
        count: int = 0

        @on("message")
        def message(self, ctx):
            setattr(self, name, value)

    with pytest.raises(Paused, match=problem):
        Sim(app).send("counter", "r")


def test_an_exception_is_retried_and_a_failure_is_a_dead_letter(app):
    @app.agent
    class Thermostat:
        @on("message")
        def message(self, ctx, reading):
            ctx.emit("seen")
            if reading is None:
                raise Failure("no reading")
            return reading["celsius"]  # bug

    assert step(app, "thermostat", None, MESSAGE)["error"] == {"code": "terminal", "message": "no reading"}
    error = step(app, "thermostat", None, {"type": "message", "data": {}})["error"]
    assert (error["code"], error["message"]) == ("retryable", f"KeyError at {line_of('bug')}")
    assert error["detail"].endswith("KeyError: 'celsius'\n")


@pytest.mark.parametrize(
    "hint, payload, value",
    [(str, "ON", "ON"), (str, "21.5", "21.5"), (float, "21.5", 21.5), (bytes, b"\xff", b"\xff"), (bytes, "ON", b"ON")],
)
def test_payloads(app, hint, payload, value):
    @app.agent
    class Device:
        @on(topic="bell")
        def message(self, ctx, data: hint):
            seen.append(data)

    seen = []
    Sim(app).publish("bell", payload)
    assert seen == [value]


def test_schedules_of_all_apps_tick(app):
    @app.agent
    class Clock:
        @on(schedule="@every 1h")
        def tick(self, ctx):
            ctx.emit("tick")

    sim = Sim(app, App())
    sim.advance("90m")
    assert sim.events == [("clock", "tick", None)]


def test_calls_are_ordered_and_an_unhandled_failure_is_reported(app):
    @app.tool(approve=True)
    def unlock():
        raise Failure(f"jammed for {current_call().run}")

    @app.agent
    class Door:
        @on("message")
        def message(self, ctx):
            ctx.call(unlock)
            ctx.call("chat.post", text="open")

        @on(result="chat.post")
        def posted(self, ctx, outcome):
            ctx.emit("posted", outcome.ok and outcome.result)

    sim = Sim(app, **{"chat.post": lambda args: args})
    sim.send("door", "front")
    assert sim.calls == []
    sim.approve("unlock")
    assert [e[1:] for e in sim.events] == [
        ("call.failed", {"tool": "unlock", "status": "error"}),
        ("posted", {"text": "open"}),
    ]


def declare(*triggers, annotations=None):
    def method(trigger):
        return trigger(lambda self, ctx: None)

    members = {f"m{i}": method(trigger) for i, trigger in enumerate(triggers)}
    app = App()
    app.agent(type("Agent", (), {**members, "__annotations__": annotations or {}}))
    Sim(app)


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


@pytest.mark.parametrize(
    "steps, problem",
    [
        ([["call", "done"]], r"ctx.done belongs in @on\(result"),
        ([["call"], ["done"]], "while the run has unfinished calls"),
        ([["reserved"]], "reserved for Postrider"),
    ],
)
def test_sim_refuses_what_a_node_refuses(app, steps, problem):
    @app.tool
    def stop():
        raise SystemExit

    @app.agent
    class Pump:
        @on("message")
        def message(self, ctx, actions):
            for action in actions:
                {"call": lambda: ctx.call(stop), "done": ctx.done, "reserved": lambda: ctx.publish("postrider/x", 1)}[
                    action
                ]()

    sim = Sim(app)
    with pytest.raises(Paused, match=problem):
        for actions in steps:
            sim.send("pump", "r", "message", actions)
    assert sim.uncertain == ["stop"] * (len(steps) - 1)


def test_one_method_may_serve_several_runs_with_one_schedule(app):
    @app.agent
    class Room:
        @on(schedule="@daily", run="hall")
        @on(schedule="@daily", run="kitchen")
        def night(self, ctx):
            ctx.emit("night")

    sim = Sim(app)
    sim.advance("1d")
    assert [e.run for e in sim.events] == ["hall", "kitchen"]


def test_failures_keep_their_code_and_data():
    app = App()

    @app.agent
    class Till:
        @on(result="charge")
        def charged(self, ctx, result):
            ctx.emit("got", [result.code, result.data])

        @on("ask")
        def ask(self, ctx):
            raise Failure("no", code="stolen", data=7)

    failure = {"code": "stolen", "data": 7}
    data = {"id": "c", "tool": "charge", "status": "error", "structured": {"postrider/failure": failure}}
    assert step(app, "till", None, {"type": "postrider.call.result", "data": data})["events"][0]["data"] == [
        "stolen",
        7,
    ]

    question = {"type": "ask", "data": None, "from": {"node": "n", "agent": "b", "run": "r", "id": "ask:1"}}
    assert step(app, "till", None, question)["commands"][0]["data"] == {"error": "no", "failure": failure}
