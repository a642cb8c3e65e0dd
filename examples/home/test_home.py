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
from postrider import App, Sim

MOTION, BUTTON, LAMP = "zigbee2mqtt/Hall/Motion", "zigbee2mqtt/Hall/Button", "zigbee2mqtt/Hall/Lamp"
LEFT, RIGHT, VALVE = "zigbee2mqtt/Left Window", "zigbee2mqtt/Right Window", "zigbee2mqtt/Living Room Radiator"
PLUG, PORCH, FREEZER = "zigbee2mqtt/Washer Plug", "zigbee2mqtt/Porch Lamp", "zigbee2mqtt/Freezer Thermometer"
PUMP, REQUESTS = "zigbee2mqtt/Pump Plug", "home/pump/set"
READINGS, CONFIG = "home/sensors/grid_power", "homeassistant/sensor/postrider_grid_power/config"

sims: list[Sim] = []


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
    sys.modules.pop(name, None)  # so that it reads the settings again
    app: App = importlib.import_module(name).app
    return app


def start(name: str, **options: Any) -> Sim:
    sims.append(Sim(recipe(name), **options))
    return sims[-1]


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


class TestWindow:
    def test_heating_resumes_when_the_last_window_closes(self) -> None:
        sim = start("window")
        for sensor, contact in [(LEFT, False), (RIGHT, False), (LEFT, True), (LEFT, True), (RIGHT, None)]:
            sim.publish(sensor, {"contact": contact})
            assert after(sim, "2s", VALVE) == "off"

        sim.publish(RIGHT, {"contact": True})
        sim.publish(RIGHT, {"battery": 90})
        assert after(sim, "2s", VALVE) == "heat"

    def test_repeated_reports_do_not_extend_the_limit(self) -> None:
        sim = start("window")
        sim.publish(LEFT, {"contact": False}, retain=True)
        assert after(sim, "119m", VALVE) == "off"
        sim.reconnect()
        assert after(sim, "1m", VALVE) == "heat"

    def test_retained_report_replaces_a_lost_one(self) -> None:
        sim = start("window")
        sim.publish(LEFT, {"contact": False}, retain=True)
        with downtime(sim):
            sim.publish(LEFT, {"contact": True}, retain=True, qos=0)
        assert after(sim, "2s", VALVE) == "heat"

    def test_airing_during_downtime_is_not_replayed(self) -> None:
        sim = start("window")
        with downtime(sim):
            sim.publish(LEFT, {"contact": False})
            sim.publish(LEFT, {"contact": True})
        sim.advance("1m")
        assert set(commands(sim, VALVE)) == {"heat"}

    def test_removed_sensor_no_longer_counts(self) -> None:
        sim = start("window")
        sim.publish(LEFT, {"contact": False})
        edit('"Left Window", ', "")
        sim.deploy(recipe("window"))
        assert after(sim, "2s", VALVE) == "heat"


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
        assert set(commands(sim, PORCH)[1:]) == {state}


class TestWatchdog:
    def test_silence_and_return_are_reported_once(self) -> None:
        sim = start("watchdog")
        for _ in range(2):
            sim.publish(FREEZER, {"temperature": -18})
            sim.advance("179m")
        assert sent(sim) == []

        sim.advance("7d")
        for _ in range(2):
            sim.publish(FREEZER, {"temperature": -18})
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
    def test_confirmation_ends_the_retries(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        for state in ("OFF", "ON", "ON", None):
            sim.publish(PUMP, {"state": state})
            sim.advance("10s")
        assert (commands(sim, PUMP), sent(sim)) == (["ON", "ON"], [])
        assert [event.type for event in sim.events] == ["switch.confirmed"]

    def test_retained_report_confirms_nothing(self) -> None:
        sim = start("confirm")
        sim.publish(PUMP, {"state": "ON"}, retain=True)
        sim.publish(REQUESTS, "ON")
        sim.reconnect()
        sim.advance("1h")
        assert (commands(sim, PUMP), sent(sim)) == (["ON"] * 3, ["Pump did not confirm ON"])

    def test_new_request_replaces_the_previous_one(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        sim.publish(REQUESTS, "OFF")
        sim.publish(PUMP, {"state": "ON"})
        sim.advance("1h")
        assert (commands(sim, PUMP), sent(sim)) == (["ON", "OFF", "OFF", "OFF"], ["Pump did not confirm OFF"])

    def test_pump_does_not_start_after_downtime(self) -> None:
        sim = start("confirm")
        sim.publish(REQUESTS, "ON")
        with downtime(sim):
            sim.publish(REQUESTS, "ON", retain=True)
        assert (commands(sim, PUMP), sent(sim)) == (["ON"], ["Pump did not confirm ON"])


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

    def test_poll_outlasts_a_dead_and_a_hanging_server(self, port: int) -> None:
        sim = start("modbus")
        with self.meter(port) as server:
            server.send_signal(signal.SIGSTOP)
            sim.advance("30s")
            assert sim.messages == []

            server.send_signal(signal.SIGCONT)
            sim.advance("30s")
        assert (len(sim.calls), sent(sim, READINGS)) == (3, [-1234.5])


@pytest.mark.parametrize(("name", "device"), [("motion", LAMP), ("window", VALVE), ("sunset", PORCH)])
def test_command_is_repeated_in_case_it_was_missed(name: str, device: str) -> None:
    sim = start(name)
    sim.reconnect()
    sim.advance("5m")
    assert len(commands(sim, device)) == 3


@pytest.mark.parametrize(
    ("name", "topic"),
    [("motion", MOTION), ("window", LEFT), ("washer", PLUG), ("watchdog", FREEZER), ("confirm", REQUESTS)],
)
def test_malformed_reports_become_dead_letters(name: str, topic: str) -> None:
    sim = start(name)
    before = list(sim.messages)
    for payload in ("", "offline", '{"power": 1', "[]", b"\xff"):
        sim.publish(topic, payload)
    assert (sim.messages, len(sim.dead_letters)) == (before, 5)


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
        hall = settings.load(App(strict=True), settings.Motion)["motion.Hall"]
        assert (hall.lamp, hall.quiet) == (LAMP, timedelta(minutes=90))

    def test_recipe_needs_a_table(self) -> None:
        settings.FILE.write_text("")
        with pytest.raises(SystemExit, match=r"needs a table \[washer.NAME\]"):
            recipe("washer")

    @pytest.mark.parametrize(
        ("old", "new", "error"),
        [
            ("lamp =", "lmap =", "motion.Hall.lamp: Field required; motion.Hall.lmap: Extra"),
            ("[motion.", "[moton.", "'moton' is not one of motion, "),
            ("[motion.Hall]", "[motion]", "write each table of motion as"),
            ("[motion.Hall]", '[motion."{1}"]', "must not contain"),
            ('"Hall/Lamp"', "Hall/Lamp", "at line 7"),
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
            ('"power"', '"Power"', "Grid power.device_class"),
        ],
    )
    def test_mistake_is_named(self, old: str, new: str, error: str) -> None:
        edit(old, new)
        with pytest.raises(SystemExit, match=f"settings.toml: .*{error}"):
            settings.read()
