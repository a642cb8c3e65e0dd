"""The options of a subscription, retained messages, and the order of inputs after downtime."""

import json
from datetime import timedelta

import pytest
from conftest import TESTDATA, step

from postrider import App, Paused, Sim, on
from postrider._host.program import FEATURES

CASES = json.loads((TESTDATA / "downtime.json").read_text())


def home(seen, faults, added="unused"):
    app = App()

    def see(ctx, text):
        seen.append(f"{text} late {ctx.late.total_seconds():.0f}" if ctx.late else text)

    @app.agent
    class Home:
        @on("plain/+")
        @on("event/+", max_age="10s", retained=False)
        @on("state/+", max_age="10s", retained=True)
        @on("latest/+", max_age="10s", latest=True)
        def message(self, ctx, text: str):
            see(ctx, f"{ctx.topic} {text}")

        @on(topic=added)
        def other(self, ctx):
            see(ctx, f"added {ctx.topic}")

        @on(topic="alarm")
        def alarm(self, ctx, delay: str):
            see(ctx, f"alarm {delay}")
            ctx.cancel("siren") if delay == "cancel" else ctx.timer("siren", delay)

        @on("siren")
        def siren(self, ctx):
            see(ctx, "siren")

        @on(schedule="0 6 * * *")
        def tick(self, ctx, tick):
            see(ctx, f"tick {tick['missed']}")

        @on("announce")
        def announce(self, ctx):
            ctx.publish("state/own", "x", retain=True)

        @on("check")
        def check(self, ctx):
            assert not faults

    return app


@pytest.mark.parametrize("name", CASES)
def test_downtime(name):
    seen, faults = [], []
    sim = Sim(home(seen, faults))
    for action, *args in CASES[name]:
        if action == "seen":
            assert seen == args
            seen.clear()
        elif action == "dead":
            assert args[0] in sim.dead_letters.pop().error
        elif action == "deploy":
            sim.deploy(home(seen, faults, *args))
        elif action == "pause":
            faults.append(True)
            with pytest.raises(Paused):
                sim.send("home", "home", "check")
            faults.clear()
        else:
            options = args.pop() if args and isinstance(args[-1], dict) else {}
            getattr(sim, action)(*args, **options)
    assert sim.dead_letters == []


def door(**options):
    app = App()

    @app.agent
    class Door:
        @on("door/button", **options)
        def press(self, ctx):
            ctx.emit("opened")

    return app


@pytest.mark.parametrize(
    ("options", "declared"),
    [
        ({"latest": False}, {}),
        ({"max_age": "1m30s", "retained": False}, {"max_age_ms": 90000, "retained": False}),
        ({"max_age": timedelta(milliseconds=1)}, {"max_age_ms": 1}),
        ({"max_age": 1.5, "latest": True, "retained": True}, {"max_age_ms": 1500, "latest": True, "retained": True}),
    ],
)
def test_options_are_declared(options, declared):
    rule = {"filter": "door/button", "agent": "door", "run": "door"}
    assert door(**options)._program.describe()["subscriptions"] == [{**rule, **declared}]


@pytest.mark.parametrize(
    ("mistake", "text"),
    [
        (lambda: door(max_age="soon"), "max_age: 'soon' is not a duration"),
        (lambda: door(max_age=True), "max_age: True is not a duration"),
        (lambda: door(max_age=0), "at least 1ms"),
        (lambda: door(max_age=-1), "at least 1ms"),
        (lambda: door(latest=1), "latest must be True or False"),
        (lambda: door(retained="no"), "True for a state or False for an event"),
        (lambda: on("bell", retained=False), "write topic='bell'"),
        (lambda: on(schedule="@daily", max_age="1m"), "only to an MQTT filter"),
        (lambda: on(connect=True, latest=True), "only to an MQTT filter"),
        (lambda: Sim(door()).start(), "already running"),
        (lambda: Sim(door()).publish("door/button", "", qos=3), "qos must be"),
    ],
)
def test_mistakes_are_explained(mistake, text):
    with pytest.raises((TypeError, ValueError), match=text):
        mistake()


def test_a_filter_cannot_be_both_a_state_and_an_event(app):
    class Door:
        @on("door/button", retained=True)
        @on("door/button", retained=False)
        def press(self, ctx): ...

    with pytest.raises(ValueError, match="two handlers for door/button"):
        app.agent(Door)


def test_an_older_node_is_refused():
    error = step(door(max_age="1s", latest=True, retained=False), "door")["error"]
    assert error["message"].endswith("0.4.0 or later, because it uses max_age, latest, retained")


@pytest.mark.parametrize(("options", "fields"), [({"retained": False}, {}), ({}, {"filters": ["door/+"]})])
def test_a_retained_message_for_another_rule_does_nothing(options, fields):
    input = {"type": "mqtt.message", "data": {"topic": "door/button", "text": "", "retained": True, **fields}}
    assert step(door(**options), "door", input=input, features=[*FEATURES, "unattended"]).keys() == {"id"}


def test_a_workflow_takes_a_message_that_precedes_its_overdue_timeout(app):
    @app.workflow
    async def order(ctx):
        ctx.emit(await ctx.receive("delivered", timeout="1h"))
        await ctx.receive("rated", timeout="1h")

    started = step(app, "order", input={"type": "start", "data": None})
    [timer] = started["commands"]
    later = {"id": "later", "step": 2, "now": "2030-01-02T00:00:00.000000Z"}
    taken = step(app, "order", started["state"], {"type": "delivered", "data": "taken"}, **later)
    assert (taken["events"][0]["type"], taken["cancel"]) == ("taken", [timer["id"]])
    assert step(app, "order", taken["state"], timer, **later)["state"] == taken["state"]
