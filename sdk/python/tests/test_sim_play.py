"""A Sim plays devices. The JavaScript SDK and durabletest have the same tests."""

import pytest

from postrider import App, Sim, on


def garden(**options):
    app = App()
    options = {"command": "valves/{}/set", "report": "valves/{}", "rest": "CLOSE", **options}
    valves = app.devices("valve", ["2", "Back Yard"], **options)

    @app.agent(name="user")
    class User:
        @on("hold")
        def hold(self, ctx, value):
            valves.hold(ctx, "2", value, "10m")

    @app.agent(name="spy")
    class Spy:
        @on("valves/2")
        def report(self, ctx, payload):
            ctx.emit("report", payload)

    return app


def reports(sim):
    return [event.data for event in sim.events if event.type == "report"]


def notices(sim):
    return [event.type for event in sim.events if event.type.startswith("device.")]


def test_a_week_of_watering_takes_few_steps():
    sim = Sim(garden())
    valve, _ = sim.play("valve", "2"), sim.play("valve", "Back Yard")
    for _ in range(7):
        sim.send("user", "u", "hold", "OPEN")
        assert valve.value == "OPEN"
        sim.advance("1d")
        assert valve.value == "CLOSE"

    assert (notices(sim), sim.dead_letters, len(sim.messages)) == ([], [], 2 + 14)
    assert sim._find("valve-2").step == 2 + 7 * 4


def test_an_offline_device_misses_commands_and_reports_when_it_returns():
    app = garden()
    sim = Sim(app)
    valve, _ = sim.play("valve", "2"), sim.play("valve", "Back Yard")
    sim.send("user", "u", "hold", "OPEN")
    valve.offline()
    sim.advance("11m")
    assert (valve.value, notices(sim)) == ("OPEN", ["device.unconfirmed"])

    sim.stop()
    valve.online()
    sim.deploy(garden())
    sim.start()
    assert (valve.value, notices(sim)[-1]) == ("CLOSE", "device.confirmed")


def test_a_change_by_itself_is_reported_only_while_online():
    sim = Sim(garden())
    valve = sim.play("valve", "2")
    sim.send("user", "u", "hold", "OPEN")
    valve.offline()
    valve.set("CLOSE")
    assert notices(sim) == []
    valve.online()
    assert notices(sim) == ["device.cut_off"]

    valve.set("OPEN")
    sim.advance("5s")
    assert (valve.value, reports(sim)[-2:]) == ("CLOSE", ["OPEN", "CLOSE"])


@pytest.mark.parametrize(
    "options, played, held, want",
    [
        ({"field": "state", "rest": False}, {}, True, [{"state": False}, {"state": True}, {"state": False}]),
        ({"reads": {"SHUT": "CLOSE", "MOVING": None}}, {}, "OPEN", ["SHUT", "OPEN", "SHUT"]),
        ({"reads": str.upper}, {"reports": str.lower}, "OPEN", ["close", "open", "close"]),
        ({"payload": lambda value, seconds: {"for": seconds}}, {}, "OPEN", ["CLOSE", "OPEN", "CLOSE"]),
        ({"rest": None}, {"value": 0}, 22.5, [0, 22.5, 0]),
    ],
)
def test_reports_have_the_declared_form(options, played, held, want):
    sim = Sim(garden(**options))
    valve = sim.play("valve", "2", **played)
    sim.send("user", "u", "hold", held)
    assert valve.value == held
    sim.advance("1h")
    assert (reports(sim), sim.dead_letters, sim.state("valve-2")["awaiting"]) == (want, [], False)


@pytest.mark.parametrize("on_change, count", [(False, 2), (True, 1)])
def test_report_on_change_leaves_a_repeated_command_unanswered(on_change, count):
    sim = Sim(garden(report_on_change=on_change))
    sim.play("valve", "2")
    sim.reconnect()
    assert reports(sim) == ["CLOSE"] * count


@pytest.mark.parametrize(
    "options, device, error",
    [
        ({}, ("valve", 2), "no device 'valve', 2"),
        ({}, ("user", "2"), "no device 'user'"),
        ({"rest": None}, ("valve", "2"), "needs a value"),
        ({"reads": str.upper}, ("valve", "2"), "needs its inverse as reports"),
        ({"reads": {"CLOSE": "OPEN"}}, ("valve", "2"), "no report of valve 2 means 'CLOSE'"),
    ],
)
def test_play_guesses_nothing(options, device, error):
    with pytest.raises(ValueError, match=error):
        Sim(garden(**options)).play(*device)


def test_a_device_has_one_player():
    app = garden()

    @app.tool(idempotent=True)
    def pin(name: str, level: int) -> None:
        pass

    app.devices("relay", ["1"], command=pin, rest=0)
    sim = Sim(app)
    with pytest.raises(ValueError, match="the tool pin is the device relay 1"):
        sim.play("relay", "1")

    sim.play("valve", "2")
    with pytest.raises(ValueError, match="already plays valve-2"):
        sim.play("valve", "2")
