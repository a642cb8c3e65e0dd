"""Tests the recipes with the settings.toml that they come with."""

import importlib
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

import settings
from postrider import App, Failure, Sim

MOTION, BUTTON, LAMP = "zigbee2mqtt/Hall/Motion", "zigbee2mqtt/Hall/Button", "zigbee2mqtt/Hall/Lamp"
LEFT, RIGHT, VALVE = "zigbee2mqtt/Left Window", "zigbee2mqtt/Right Window", "zigbee2mqtt/Living Room Radiator"
PLUG, PORCH, FREEZER = "zigbee2mqtt/Washer Plug", "zigbee2mqtt/Porch Lamp", "zigbee2mqtt/Freezer Thermometer"
PUMP, REQUESTS = "zigbee2mqtt/Pump Plug", "home/pump/set"
READINGS, CONFIG = "home/sensors/grid_power", "homeassistant/sensor/postrider_grid_power/config"
RECIPES = ["motion", "window", "washer", "sunset", "watchdog", "confirm", "watering", "modbus", "discovery"]

sims: list[Sim] = []


class House(Sim):
    """Has devices that report each command as their new state, unless they are away."""

    answered = 0
    away = False

    def publish(self, topic: str, payload: Any, **options: Any) -> None:
        self.answer()
        super().publish(topic, payload, **options)
        self.answer()

    def advance(self, duration: Any) -> None:
        end = self.now + settings.parse_duration(duration)
        self.answer()
        while self.now < end:
            super().advance(min(end - self.now, timedelta(seconds=4)))
            self.answer()

    def answer(self) -> None:
        while self.answered < len(self.messages):
            message = self.messages[self.answered]
            self.answered += 1
            if message.topic.endswith("/set") and not self.away:
                super().publish(message.topic.removesuffix("/set"), message.payload, retain=True)


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Gives each test a copy of the settings, and fails it if a handler has raised an exception."""
    copy = tmp_path / "settings.toml"
    copy.write_bytes(settings.FILE.read_bytes())
    monkeypatch.setattr(settings, "FILE", copy)
    sims.clear()

    yield

    errors = [letter.error for sim in sims for letter in sim.dead_letters]
    assert [error for error in errors if not re.search("maximum age|invalid input", error)] == []


def edit(old: str, new: str) -> None:
    text = settings.FILE.read_text("utf-8")
    assert old in text
    settings.FILE.write_text(text.replace(old, new, 1), "utf-8")


def recipe(name: str) -> App:
    for module in ("home", "house", *RECIPES):  # so that they read the settings again
        sys.modules.pop(module, None)
    app: App = importlib.import_module(name).app
    return app


def start(name: str, **options: Any) -> House:
    sim = House(recipe(name), **options)
    sims.append(sim)
    sim.answer()
    return sim


@contextmanager
def downtime(sim: Sim, duration: str = "1h") -> Iterator[None]:
    sim.stop()
    yield
    sim.advance(duration)
    sim.start()


def sent(sim: Sim, topic: str = settings.NOTIFY) -> list[Any]:
    return [message.payload for message in sim.messages if message.topic == topic]


def commands(sim: Sim, device: str) -> list[str]:
    return [payload["system_mode" if device == VALVE else "state"] for payload in sent(sim, f"{device}/set")]


def after(sim: Sim, duration: str, device: str) -> str:
    """Lets the time pass, and returns the device's last command."""
    sim.advance(duration)
    return commands(sim, device)[-1]


class TestMotion:
    def test_quiet_time_counts_from_the_end_of_the_motion(self) -> None:
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        sim.publish(MOTION, {"occupancy": None, "battery": 90})
        assert after(sim, "21m", LAMP) == "ON"

        for _ in range(4):
            sim.publish(MOTION, {"occupancy": False})
            assert after(sim, "1m", LAMP) == "ON"
        assert after(sim, "1m", LAMP) == "OFF"

    @pytest.mark.parametrize("interval", ["50m", "1h"])
    @pytest.mark.parametrize(("pause", "motion"), [("20m", [True]), ("50m", [True, True]), ("50m", [True, False])])
    def test_cached_occupancy_is_no_motion(self, interval: str, pause: str, motion: list[bool]) -> None:
        sim = start("motion")
        for gap in ("17m", *[interval] * 8, pause):
            sim.publish(MOTION, {"occupancy": True, "battery": 90, "last_seen": sim.now.isoformat()})
            sim.advance(gap)
        assert commands(sim, LAMP) == ["OFF", "ON", "OFF"]

        for occupancy in motion:
            sim.publish(MOTION, {"occupancy": occupancy, "battery": 90, "last_seen": sim.now.isoformat()})
            sim.advance("1s")
        assert commands(sim, LAMP)[-1] == "ON"

    def test_restart_of_zigbee2mqtt_is_no_motion(self) -> None:
        sim = start("motion")
        for _ in range(2):
            sim.publish(MOTION, {"occupancy": True, "last_seen": 1893456000000})
            sim.advance("2h")
        assert commands(sim, LAMP) == ["OFF", "ON", "OFF"]

    @pytest.mark.parametrize("field", ["occupancy", "presence"])
    def test_long_presence_keeps_the_lamp_on(self, field: str) -> None:
        sim = start("motion")
        for gap in ("1s", "40m", *["5m"] * 36):
            sim.publish(MOTION, {field: True})
            sim.advance(gap)
        assert commands(sim, LAMP) == ["OFF", "ON"]

    def test_limit_covers_a_sensor_that_reports_only_changes(self) -> None:
        edit('limit = "1h"', 'limit = "4h"')
        sim = start("motion")
        sim.publish(MOTION, {"presence": True})
        assert (after(sim, "239m", LAMP), after(sim, "1m", LAMP)) == ("ON", "OFF")

    def test_old_state_in_the_answer_is_no_change_by_hand(self) -> None:
        sim = start("motion")
        sim.advance("1m")
        sim.publish(MOTION, {"occupancy": True})
        for state in ("OFF", "ON"):
            sim.publish(LAMP, {"state": state})
        sim.publish(MOTION, {"occupancy": False})
        assert (after(sim, "4m", LAMP), after(sim, "1m", LAMP)) == ("ON", "OFF")

    def test_button_is_optional(self) -> None:
        edit('button = "Hall/Button"', "")
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        assert commands(sim, LAMP)[-1] == "ON"

    def test_lamp_goes_off_if_the_end_of_the_motion_is_lost(self) -> None:
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        with downtime(sim):
            sim.publish(MOTION, {"occupancy": False}, qos=0)
        assert commands(sim, LAMP)[-1] == "OFF"

    @pytest.mark.parametrize("action", ["on", "off"])
    def test_override_survives_downtime_and_ends_by_itself(self, action: str) -> None:
        sim = start("motion")
        for press in (action, action, "", None, "brightness_stop"):
            sim.publish(BUTTON, {"action": press})
        with downtime(sim):
            pass
        for occupancy in (True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
            assert after(sim, "29m", LAMP) == action.upper()

        assert after(sim, "2m", LAMP) == "OFF"
        sim.publish(MOTION, {"occupancy": True})
        assert commands(sim, LAMP)[-1] == "ON"

    def test_old_reports_switch_nothing_on(self) -> None:
        sim = start("motion")
        with downtime(sim):
            sim.publish(MOTION, {"occupancy": True}, retain=True)
            sim.publish(BUTTON, {"action": "on"}, retain=True)
        assert set(commands(sim, LAMP)) == {"OFF"}

    def test_rooms_can_share_a_sensor(self) -> None:
        keys = 'sensor = "Hall/Motion"\nbutton = "Taster"\nlamp = "Küche 1"\nquiet = "1m"\noverride = "1h"'
        edit("[motion.Hall]", f'[motion."Küche / Bar"]\n{keys}\n[motion.Hall]')
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        sim.publish(MOTION, {"occupancy": False})
        assert after(sim, "1m", LAMP) == "ON"
        assert commands(sim, "zigbee2mqtt/Küche 1") == ["OFF", "ON", "OFF"]

    def test_lamp_of_a_removed_room_goes_off(self) -> None:
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        edit("motion.Hall", "motion.Attic")
        edit("Hall/Lamp", "Attic/Lamp")
        sim.deploy(recipe("motion"))
        assert after(sim, "1h", LAMP) == "OFF"


class TestWallSwitch:
    def switch(self, sim: Sim, state: str) -> None:
        sim.advance("1m")
        sim.publish(LAMP, {"state": state})

    def switched_off(self, field: str = "occupancy") -> House:
        """Returns a house in which someone has entered the hall and switched its lamp off."""
        sim = start("motion")
        sim.publish(MOTION, {field: True})
        self.switch(sim, "OFF")
        return sim

    def test_off_ends_when_the_room_is_empty(self) -> None:
        sim = self.switched_off()
        for occupancy in (True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
            sim.advance("1m")
        assert (commands(sim, LAMP), sent(sim)) == (["OFF", "ON", "OFF"], [])

        sim.publish(MOTION, {"occupancy": True})
        assert commands(sim, LAMP)[-1] == "ON"

    @pytest.mark.parametrize("gaps", [["40m", "5m"] * 10, ["8h"]], ids=["repeats", "only changes"])
    def test_off_stands_while_someone_stays(self, gaps: list[str]) -> None:
        sim = self.switched_off("presence")
        for gap in gaps:
            sim.publish(MOTION, {"presence": True})
            sim.advance(gap)
        sim.publish(MOTION, {"presence": False})
        sim.advance("1m")
        assert commands(sim, LAMP) == ["OFF", "ON", "OFF"]

    def test_off_survives_a_restart(self) -> None:
        sim = self.switched_off()
        with downtime(sim, "10m"):
            pass
        sim.publish(MOTION, {"occupancy": True})
        sim.advance("1m")
        assert set(commands(sim, LAMP)[2:]) == {"OFF"}

    def test_off_in_an_empty_room_does_not_darken_the_next_visit(self) -> None:
        sim = start("motion")
        for occupancy in (True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
        self.switch(sim, "OFF")
        assert after(sim, "10s", LAMP) == "OFF"

        sim.publish(MOTION, {"occupancy": True})
        assert commands(sim, LAMP)[-1] == "ON"

    def test_limit_covers_a_sensor_that_never_reports_an_empty_room(self) -> None:
        sim = self.switched_off()
        for gap, state in [("30m", "OFF"), ("70m", "ON")]:
            sim.advance(gap)
            sim.publish(MOTION, {"occupancy": True})
            assert commands(sim, LAMP)[-1] == state

    def test_on_stands_for_its_time(self) -> None:
        sim = self.switched_off()
        self.switch(sim, "ON")
        with downtime(sim):
            pass
        for occupancy in (False, True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
        sim.advance("59m")
        assert (set(commands(sim, LAMP)[3:]), sent(sim)) == ({"ON"}, [])
        assert after(sim, "2m", LAMP) == "OFF"

    def test_motion_outlasts_on(self) -> None:
        sim = self.switched_off()
        self.switch(sim, "ON")
        sim.advance("110m")
        sim.publish(MOTION, {"occupancy": True})
        sim.advance("9m")
        sim.publish(MOTION, {"occupancy": False})
        assert (after(sim, "4m", LAMP), after(sim, "2m", LAMP)) == ("ON", "OFF")

    def test_on_does_not_shorten_the_limit(self) -> None:
        edit('limit = "1h"', 'limit = "4h"')
        sim = self.switched_off("presence")
        self.switch(sim, "ON")
        assert (after(sim, "237m", LAMP), after(sim, "1m", LAMP)) == ("ON", "OFF")

    @pytest.mark.parametrize(("topic", "report"), [(LAMP, {"state": "ON"}), (BUTTON, {"action": "on"})])
    def test_off_ends_an_earlier_on(self, topic: str, report: object) -> None:
        sim = start("motion")
        sim.advance("1m")
        sim.publish(topic, report)
        self.switch(sim, "OFF")
        assert after(sim, "1m", LAMP) == "OFF"

        for occupancy in (True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
        assert (after(sim, "4m", LAMP), after(sim, "2m", LAMP)) == ("ON", "OFF")

    @pytest.mark.parametrize(("state", "action"), [("ON", "off"), ("OFF", "on")])
    def test_button_takes_over(self, state: str, action: str) -> None:
        edit('override = "2h"', 'override = "10m"')
        sim = self.switched_off()
        self.switch(sim, state)
        sim.publish(BUTTON, {"action": action})
        assert (after(sim, "5s", LAMP), after(sim, "10m", LAMP)) == (action.upper(), "OFF")

        for occupancy in (True, False):
            sim.publish(MOTION, {"occupancy": occupancy})
        assert (after(sim, "4m", LAMP), after(sim, "2m", LAMP)) == ("ON", "OFF")

    def test_other_rooms_are_not_affected(self) -> None:
        keys = 'sensor = "Hall/Motion"\nlamp = "Küche 1"\nquiet = "1m"\noverride = "1h"'
        edit("[motion.Hall]", f'[motion."Küche / Bar"]\n{keys}\n[motion.Hall]')
        sim = start("motion")
        sim.publish(MOTION, {"occupancy": True})
        sim.advance("1m")
        sim.publish("zigbee2mqtt/Küche 1", {"state": "OFF"})
        assert [after(sim, "1m", lamp) for lamp in ("zigbee2mqtt/Küche 1", LAMP)] == ["OFF", "ON"]


class TestWindow:
    def start(self, mode: str = "auto") -> House:
        sim = start("window")
        sim.publish(VALVE, {"system_mode": mode})
        return sim

    @pytest.mark.parametrize("mode", ["auto", "heat", "off"])
    def test_valve_is_left_alone_and_returns_to_its_mode(self, mode: str) -> None:
        sim = self.start(mode)
        sim.reconnect()
        sim.publish(LEFT, {"contact": True})
        sim.advance("1h")
        assert sim.messages == []

        for contact, command in [(False, "off"), (True, mode)]:
            sim.publish(LEFT, {"contact": contact})
            assert after(sim, "1m", VALVE) == command

    def test_change_by_hand_stands(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False})
        sim.advance("1m")
        sim.publish(VALVE, {"system_mode": "heat"})
        sim.advance("5h")
        assert commands(sim, VALVE) == ["off"]

    def test_open_window_outranks_a_newer_hold(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False})
        sim.advance("1m")
        sim.send("radiator", "radiator-Living Room Radiator", "hold", {"value": "heat", "duration": "1h"})
        assert after(sim, "1m", VALVE) == "off"

        sim.publish(LEFT, {"contact": True})
        assert (after(sim, "1m", VALVE), after(sim, "1h", VALVE), sent(sim)) == ("heat", "auto", [])

    def test_old_mode_in_the_answer_is_no_change_by_hand(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False})
        sim.advance("3s")
        for mode in ("auto", "off"):
            sim.publish(VALVE, {"system_mode": mode})
        sim.advance("1m")
        sim.publish(LEFT, {"contact": True})
        assert after(sim, "1m", VALVE) == "auto"

    def test_valve_without_a_mode_is_reported_once(self) -> None:
        sim = start("window")
        sim.publish(VALVE, {"preset": "schedule"})
        for _ in range(5):
            sim.publish(LEFT, {"contact": False})
            sim.advance("50m")
        assert sim.messages == [(settings.NOTIFY, "radiator Living Room Radiator was not held at off (unknown_value)")]

    def test_heating_resumes_when_the_last_window_closes(self) -> None:
        sim = self.start()
        for sensor, contact in [(LEFT, False), (RIGHT, False), (LEFT, True), (LEFT, True), (RIGHT, None)]:
            sim.publish(sensor, {"contact": contact})
            assert after(sim, "2s", VALVE) == "off"

        sim.publish(RIGHT, {"contact": True})
        sim.publish(RIGHT, {"battery": 90})
        assert after(sim, "2s", VALVE) == "auto"

    def test_repeated_reports_do_not_extend_the_limit(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False}, retain=True)
        assert after(sim, "119m", VALVE) == "off"
        sim.reconnect()
        assert after(sim, "1m", VALVE) == "auto"

    def test_retained_report_replaces_a_lost_one(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False}, retain=True)
        sim.advance("1m")
        with downtime(sim):
            sim.publish(LEFT, {"contact": True}, retain=True, qos=0)
        assert after(sim, "2s", VALVE) == "auto"

    def test_airing_during_downtime_is_not_replayed(self) -> None:
        sim = self.start()
        with downtime(sim):
            sim.publish(LEFT, {"contact": False})
            sim.publish(LEFT, {"contact": True})
        sim.advance("1m")
        assert commands(sim, VALVE) == []

    def test_removed_sensor_no_longer_counts(self) -> None:
        sim = self.start()
        sim.publish(LEFT, {"contact": False})
        sim.advance("1m")
        edit('"Left Window", ', "")
        sim.deploy(recipe("window"))
        assert after(sim, "2s", VALVE) == "auto"


class TestWasher:
    def draw(self, sim: Sim, *watts_each_minute: float | None) -> None:
        for watts in watts_each_minute:
            sim.publish(PLUG, {"power": watts, "state": "ON"})
            sim.advance("1m")

    def test_each_load_is_reported_once(self) -> None:
        sim = start("washer")
        for loads in range(2):
            self.draw(sim, 2000, 2, 2, 40, 40, 40, None, 1, 1.5, 0, 0)
            assert len(sent(sim)) == loads

            self.draw(sim, 0, 40, 0)  # it turns the finished laundry
            sim.advance("1h")
            assert sent(sim) == ["Washer has finished"] * (loads + 1)

    def test_end_during_downtime_is_reported(self) -> None:
        sim = start("washer")
        self.draw(sim, 2000)
        with downtime(sim):
            sim.publish(PLUG, {"power": 0}, retain=True, qos=0)
        sim.advance("5m")
        assert sent(sim) == ["Washer has finished"]

    @pytest.mark.parametrize(("watts", "reports"), [(300, 0), (0, 1)])
    def test_downtime_in_a_pause_waits_for_the_plug(self, watts: int, reports: int) -> None:
        sim = start("washer")
        self.draw(sim, 2000, 2)
        with downtime(sim):
            pass
        self.draw(sim, *[watts] * 5)
        assert len(sent(sim)) == reports


class TestSunset:
    @pytest.mark.parametrize(
        ("latitude", "day", "off", "changes_in_utc"),
        [
            ("52.52", "2030-06-21", "23:00", ["19:35 ON", "21:00 OFF"]),
            ("52.52", "2030-12-21", "23:00", ["14:55 ON", "22:00 OFF"]),
            ("52.52", "2030-06-21", "21:00", []),  # before sunset
            ("52.52", "2030-06-21", "7:00", ["19:35 ON", "02:45 OFF"]),  # after sunrise
            ("52.52", "2030-03-30", "02:30", ["17:40 ON", "01:30 OFF"]),  # the clocks skip that time
            ("52.52", "2030-10-26", "02:30", ["15:50 ON", "00:30 OFF"]),  # and repeat it
            ("78.22", "2030-06-21", "23:00", []),  # polar day
            ("78.22", "2030-12-21", "23:00", ["11:00 ON", "22:00 OFF"]),  # polar night
        ],
    )
    def test_one_day(self, latitude: str, day: str, off: str, changes_in_utc: list[str]) -> None:
        edit("52.52", latitude)
        edit("23:00", off)
        sim = start("sunset", now=datetime.fromisoformat(f"{day}T09:00Z"))

        changes, previous = [], "OFF"
        for _ in range(24 * 12):
            state = after(sim, "5m", PORCH)
            if state != previous:
                changes.append(f"{sim.now:%H:%M} {state}")
            previous = state
        assert changes == changes_in_utc

    @pytest.mark.parametrize(("duration", "state"), [("1h", "ON"), ("9h", "OFF")])
    def test_downtime_at_sunset(self, duration: str, state: str) -> None:
        sim = start("sunset", now=datetime.fromisoformat("2030-12-21T14:30Z"))
        with downtime(sim, duration):
            pass
        assert commands(sim, PORCH)[-1] == state
        assert ("ON" in commands(sim, PORCH)) == (state == "ON")

    def test_change_by_hand_stands(self) -> None:
        sim = start("sunset", now=datetime.fromisoformat("2030-12-21T14:30Z"))
        sim.advance("6h")
        sim.publish(PORCH, {"state": "OFF"})
        sim.advance("6h")
        assert (commands(sim, PORCH), sent(sim)) == (["OFF", "ON", "OFF"], [])

    def test_old_state_in_the_answer_is_no_change_by_hand(self) -> None:
        sim = start("sunset", now=datetime.fromisoformat("2030-12-21T21:30Z"))
        for state in ("OFF", "ON"):
            sim.publish(PORCH, {"state": state})
        assert after(sim, "31m", PORCH) == "OFF"


class TestWatchdog:
    def test_silence_and_return_are_reported_once(self) -> None:
        sim = start("watchdog")
        for _ in range(2):
            sim.publish(FREEZER, {"last_seen": sim.now.isoformat()})
            sim.advance("179m")
        assert sent(sim) == []

        sim.advance("7d")
        for _ in range(2):
            sim.publish(FREEZER, {"last_seen": sim.now.isoformat()})
        assert sent(sim) == ["Freezer is silent", "Freezer is back"]

    def test_device_that_never_reports(self) -> None:
        sim = start("watchdog")
        with downtime(sim):
            sim.publish(FREEZER, {"temperature": -18}, retain=True, qos=0)
        sim.advance("2h")
        assert sent(sim) == ["Freezer is silent"]

    @pytest.mark.parametrize("last_seen", ["2030-01-01T00:00:00Z", 1893456000000])
    def test_cached_report_is_no_sign_of_life(self, last_seen: str | int) -> None:
        sim = start("watchdog")
        for _ in range(3):
            sim.publish(FREEZER, {"last_seen": last_seen})
            sim.advance("2h")
        assert sent(sim) == ["Freezer is silent"]

    def test_downtime_is_not_silence(self) -> None:
        sim = start("watchdog")
        with downtime(sim, "1d"):
            pass
        assert sent(sim) == []
        sim.advance("3h")
        assert sent(sim) == ["Freezer is silent"]

    def test_device_is_removed_and_added_again(self) -> None:
        sim = start("watchdog")
        for old, new in [("Freezer", "Fridge"), ("Fridge", "Freezer")]:
            edit(f"watchdog.{old}", f"watchdog.{new}")
            sim.deploy(recipe("watchdog"))
            sim.advance("3h")
        assert sent(sim) == ["Fridge is silent", "Freezer is silent"]


class TestConfirm:
    def test_on_has_a_limit(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        assert (after(sim, "59m", PUMP), after(sim, "1m", PUMP), sent(sim)) == ("ON", "OFF", [])

    def test_off_is_repeated_until_the_switch_is_back(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        sim.away = True
        sim.publish(REQUESTS, "OFF")
        sim.advance("1h")

        sim.away = False
        sim.advance("5m")
        assert sent(sim) == ["plug Pump Plug has not confirmed OFF", "plug Pump Plug has now confirmed OFF"]

    def test_cut_off_stands_until_a_request_for_off(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        sim.advance("1m")
        sim.publish(PUMP, {"state": "OFF"})
        sim.publish(REQUESTS, "ON")
        assert (after(sim, "1m", PUMP), sent(sim)) == ("OFF", ["plug Pump Plug has returned by itself to OFF"])

        sim.publish(REQUESTS, "OFF")
        sim.publish(REQUESTS, "ON")
        assert after(sim, "1m", PUMP) == "ON"

    def test_pump_that_powers_up_on_is_stopped(self) -> None:
        sim = start("confirm")
        sim.advance("1m")
        sim.publish(PUMP, {"state": "ON"})
        assert commands(sim, PUMP) == ["OFF", "OFF"]

    @pytest.mark.parametrize(
        ("before", "queued", "duration", "state"),
        [
            ("OFF", ["ON"], "10m", "OFF"),
            ("ON", ["OFF"], "10m", "OFF"),
            ("ON", [], "10m", "ON"),
            ("ON", ["OFF", "ON"], "10s", "ON"),
            ("OFF", ["ON", "OFF"], "10s", "OFF"),
        ],
    )
    def test_requests_during_downtime(self, before: str, queued: list[str], duration: str, state: str) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, before)
        with downtime(sim, duration):
            for request in queued:
                sim.publish(REQUESTS, request)
        assert after(sim, "1s", PUMP) == state


class TestWatering:
    REQUEST = "home/roses/water"

    def start(self) -> Sim:
        for line in ("[watering.Roses]", 'valve = "Garden', 'requests = "home/roses', 'duration = "20m"'):
            edit(f"# {line}", line)
        sim = Sim(recipe("watering"))
        sims.append(sim)
        self.tap = sim.play("tap", "Garden Valve")
        sim.publish(self.REQUEST, "")
        return sim

    def test_request_during_the_watering_is_skipped(self) -> None:
        sim = self.start()
        sim.advance("19m")
        sim.publish(self.REQUEST, "")
        assert self.tap.value == "ON"

        sim.advance("1m")
        assert (self.tap.value, sent(sim)) == ("OFF", ["Roses has been watered"])

    def test_next_request_counts_after_an_operator_has_ended_the_hold(self) -> None:
        sim = self.start()
        sim.cancel("tap-Garden Valve")
        assert (self.tap.value, sent(sim)) == ("OFF", ["Roses was not watered in full (cancelled)"])

        sim.publish(self.REQUEST, "")
        assert self.tap.value == "ON"

    def test_valve_that_closes_by_itself_is_reported(self) -> None:
        sim = self.start()
        sim.advance("1m")
        self.tap.set("OFF")
        assert "Roses was not watered in full (cut_off)" in sent(sim)


class TestDiscovery:
    def test_announces_after_each_restart(self) -> None:
        sim = start("discovery")
        sim.reconnect()
        sim.publish("homeassistant/status", "online")
        config = {
            "name": "Grid power",
            "unique_id": "postrider_grid_power",
            "state_topic": READINGS,
            "unit_of_measurement": "W",
            "device_class": "power",
            "state_class": "measurement",
            "expire_after": 100,
        }
        assert sim.messages == [(CONFIG, config)] * 3

    def test_removed_sensor_is_withdrawn(self) -> None:
        sim = start("discovery")
        edit('"grid_power"', '"mains"')
        edit('device_class = "power"', "")
        sim.deploy(recipe("discovery"))
        sim.reconnect()
        assert sent(sim, CONFIG)[1:] == [""]
        assert "device_class" not in sent(sim, "homeassistant/sensor/postrider_mains/config")[0]


class TestModbus:
    @pytest.fixture
    def port(self) -> int:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port: int = listener.getsockname()[1]
        edit("5020", str(port))
        return port

    @contextmanager
    def meter(self, port: int) -> Iterator[subprocess.Popen[bytes]]:
        with subprocess.Popen([sys.executable, Path(__file__).with_name("fake_meter.py"), str(port)]) as server:
            try:
                deadline = time.monotonic() + 60
                while not self.listens(port):
                    assert server.poll() is None and time.monotonic() < deadline
                    time.sleep(0.05)
                yield server
            finally:
                server.kill()

    def listens(self, port: int) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    @pytest.mark.parametrize(
        ("address", "kind", "readings"),
        [(102, "uint16", [5000]), (103, "float32", [23.05]), (105, "float32", []), (900, "int16", [])],
    )
    def test_only_valid_readings_are_published(self, port: int, address: int, kind: str, readings: list[float]) -> None:
        edit("address = 100", f"address = {address}")
        edit("int32", kind)
        with self.meter(port):
            sim = start("modbus")
        assert (sim.calls, sent(sim, READINGS)) == (["read_sensor"], readings)

    @pytest.mark.parametrize(
        ("address", "kind", "setting", "readings"),
        [
            (107, "int16", "", []),
            (107, "int32", "", []),
            (109, "int16", "", []),
            (109, "int32", "", []),
            (111, "uint16", "", []),
            (111, "uint32", "", []),
            (113, "float32", "", []),
            (111, "int32", "", [-0.1]),
            (108, "uint16", "", [0]),
            (111, "uint16", "sentinels = []", [6553.5]),
            (102, "uint16", "sentinels = [0xC350]", []),
        ],
    )
    def test_sentinels(self, port: int, address: int, kind: str, setting: str, readings: list[float]) -> None:
        edit("address = 100", f"{setting}\naddress = {address}")
        edit("int32", kind)
        with self.meter(port):
            assert sent(start("modbus"), READINGS) == readings

    def test_missing_library_stops_the_start(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setitem(sys.modules, "pymodbus", None)
        with pytest.raises(SystemExit, match="need pymodbus"):
            recipe("modbus")

    def test_broken_library_is_a_plain_failure(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setitem(sys.modules, "pymodbus.client", None)
        recipe("modbus")
        modbus = sys.modules["modbus"]
        with pytest.raises(Failure, match="cannot import pymodbus"):
            modbus.read_sensor(modbus.SENSORS["modbus.Grid power"])

    def test_poll_outlasts_a_dead_and_a_hanging_server(self, port: int) -> None:
        sim = start("modbus")
        with self.meter(port) as server:
            server.send_signal(signal.SIGSTOP)
            sim.advance("30s")
            assert sim.messages == []

            server.send_signal(signal.SIGCONT)
            sim.advance("30s")
        assert (len(sim.calls), sent(sim, READINGS)) == (3, [-1234.5])


class TestHome:
    def test_recipes_without_settings_are_off(self, monkeypatch: pytest.MonkeyPatch) -> None:
        for library in ("astral", "pymodbus"):
            monkeypatch.setitem(sys.modules, library, None)
        settings.FILE.write_text("")
        sim = start("home")
        sim.advance("1h")
        assert (sim.messages, sim.calls) == ([], [])

    def test_removing_all_tables_leaves_nothing_on(self) -> None:
        sim = start("home", now=datetime.fromisoformat("2030-12-21T20:00Z"), read_sensor=lambda sensor: 1)
        sim.publish(VALVE, {"system_mode": "auto"})
        sim.publish(LEFT, {"contact": False})
        sim.publish(MOTION, {"occupancy": True})
        sim.publish(REQUESTS, "ON")
        assert [after(sim, "1m", device) for device in (LAMP, PORCH, PUMP, VALVE)] == ["ON", "ON", "ON", "off"]

        sim.publish(RIGHT, {"contact": False})
        settings.FILE.write_text("")
        sim.deploy(recipe("home"))
        assert [after(sim, "2h", device) for device in (LAMP, PORCH, PUMP, VALVE)] == ["OFF", "OFF", "OFF", "auto"]
        assert sent(sim, CONFIG)[-1] == ""

    def test_recipes_can_be_separate_apps_of_a_node(self) -> None:
        sims.append(Sim(*map(recipe, RECIPES), read_sensor=lambda sensor: 1))

    def test_timers_of_0_4_0_are_accepted(self) -> None:
        sim = start("home", read_sensor=lambda sensor: 1)
        sim.send("motionlight", "motion.Hall", "off", LAMP)
        sim.send("heating", "window.Living Room", "command")
        sim.send("switch", "confirm.Pump", "attempt", 2)
        assert sim.dead_letters == []


@pytest.mark.parametrize(
    ("name", "topic", "report", "expected"),
    [
        ("motion", MOTION, {"motion": True}, "occupancy or presence"),
        ("motion", BUTTON, {"action": "single"}, "the action on or off"),
        ("window", LEFT, {"opening_state": "open"}, "contact"),
        ("washer", PLUG, {"power_l1": 2000}, "power"),
        ("watchdog", FREEZER, {"temperature": -18}, "last_seen"),
    ],
)
def test_missing_field_is_reported_once(name: str, topic: str, report: object, expected: str) -> None:
    sim = start(name)
    for _ in range(3):
        sim.publish(topic, report)
    assert sent(sim) == [f"{topic} has not reported {expected} so far"]


@pytest.mark.parametrize(
    ("name", "topic"),
    [("motion", MOTION), ("window", LEFT), ("washer", PLUG), ("watchdog", FREEZER), ("confirm", REQUESTS)],
)
def test_malformed_reports_become_dead_letters(name: str, topic: str) -> None:
    sim = start(name)
    before = list(sim.messages)
    for payload in ("", "offline", '{"power": 1', "[]", b"\xff"):
        sim.publish(topic, payload)
    assert (sim.messages, len(sim.dead_letters)) == (before, 10 if name == "confirm" else 5)  # it has two agents


class TestSettings:
    def test_windows_files(self) -> None:
        text, tables = settings.FILE.read_text("utf-8"), settings.read()
        settings.FILE.write_text(text, "utf-8-sig", newline="\r\n")
        assert settings.read() == tables

        settings.FILE.write_text(text, "utf-16")
        with pytest.raises(SystemExit, match="save the file as UTF-8"):
            settings.read()

    def test_other_spellings(self) -> None:
        edit('"Hall/Lamp"', f'"{LAMP}"')
        edit('quiet = "5m"', 'quiet = "1h 30m"')
        hall = settings.load(App(), settings.Motion)["motion.Hall"]
        assert (hall.lamp, hall.quiet) == ("Hall/Lamp", timedelta(minutes=90))

    def test_limits_have_defaults(self) -> None:
        tables = settings.read()
        for _ in range(2):
            edit('limit = "1h"', "")
        assert settings.read() == tables

    @pytest.mark.parametrize(
        ("old", "new", "error"),
        [
            ("lamp =", "lmap =", "motion.Hall.lamp: is missing; motion.Hall.lmap: is not one of name, sensor, "),
            ("[motion.", "[moton.", "'moton' is not one of motion, "),
            ("[motion.Hall]", "[motion]", "write each table of motion as"),
            ("[motion.Hall]", '[motion."{1}"]', "must not contain"),
            ('"Hall/Lamp"', "Hall/Lamp", "at line 8"),
            ("Hall/Lamp", "Hall/#", "motion.Hall.lamp: .* must not contain"),
            ("Hall/Lamp", "Hall/Lamp ", "without a space"),
            ("Porch Lamp", "Hall/Lamp", "sunset.Porch.lamp: motion.Hall already uses"),
            ('quiet = "5m"', "quiet = 5", "5 is not a duration"),
            ('quiet = "5m"', 'quiet = ""', "greater than 0"),
            ('"23:00"', "23", "23 is not a time"),
            ("Europe/Berlin", "Europe/Berln", "sunset.Porch.zone"),
            ("Europe/Berlin", "Europe", "sunset.Porch"),
            ("idle_watts = 5", "idle_watts = 500", "must not be below"),
            ('"grid_power"', '"grid power"', "Grid power.id"),
            ("scale =", "sentinels = [0x80000000]\nscale =", "sentinels: 2147483648 is out of range"),
            ('"power"', '"Power"', "Grid power.device_class"),
            ('"grid_power"', r'"grid_power\n"', "Grid power.id: .* must consist of"),
            ("port = 5020", 'port = "5020"', "Grid power.port: '5020' is not an integer"),
            ("port = 5020", "port = 0", "Grid power.port: 0 must be at least 1"),
            ("device_id = 1", "device_id = true", "Grid power.device_id: True is not an integer"),
            ("scale = 0.1", "scale = nan", "Grid power.scale: nan is not a finite number"),
            ("scale =", "sentinels = [true]\nscale =", "Grid power.sentinels: True is not a finite number"),
            ('"int32"', '"int64"', "Grid power.type: 'int64' is not one of int16, "),
            ("52.52", "90.5", "sunset.Porch.latitude: 90.5 must be at most 90"),
            ('"Hall/Button"', "5", "motion.Hall.button: 5 is not text"),
            ('["Left Window", "Right Window"]', '"Left Window"', "Living Room.sensors: 'Left Window' is not a list"),
            ('["Left Window", "Right Window"]', "[]", "Living Room: sensors must not be empty"),
            ("Right Window", "Right/#", "Living Room.sensors: 'Right/#' must not contain"),
        ],
    )
    def test_mistake_is_named(self, old: str, new: str, error: str) -> None:
        edit(old, new)
        with pytest.raises(SystemExit, match=f"settings.toml: .*{error}"):
            settings.read()
