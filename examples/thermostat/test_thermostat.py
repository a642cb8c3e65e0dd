import unittest

from postrider import Sim
from thermostat import app

KITCHEN, HALL = "zigbee2mqtt/Kitchen", "zigbee2mqtt/Hall"


def setpoints(sim: Sim, valve: str) -> list[float]:
    return [m.payload["occupied_heating_setpoint"] for m in sim.messages if m.topic == f"{valve}/set"]


class ThermostatTest(unittest.TestCase):
    def test_valves_follow_day_and_night(self) -> None:
        sim = Sim(app)  # starts at 01:00 in Berlin
        sim.publish(KITCHEN, {"local_temperature": 19.5})
        sim.advance("22h")
        sim.publish(HALL, {"local_temperature": 18})
        sim.advance("8h")

        self.assertEqual(setpoints(sim, KITCHEN), [21, 21, 17, 21])
        self.assertEqual(setpoints(sim, HALL), [17, 21])
        self.assertEqual(sim.dead_letters, [])

    def test_each_report_restarts_the_watchdog(self) -> None:
        sim = Sim(app)
        for _ in range(2):
            sim.publish(KITCHEN, {"local_temperature": 19.5})
            sim.advance("119m")
        self.assertFalse(sim.state("valve-Kitchen")["silent"])

        sim.advance("1m")
        sim.publish(KITCHEN, {"local_temperature": 19})
        types = [event.type for event in sim.events[-3:]]
        self.assertEqual(types, ["valve.silent", "temperature.changed", "valve.recovered"])
        self.assertEqual(sim.dead_letters, [])

    def test_other_devices_are_ignored(self) -> None:
        sim = Sim(app)
        sim.publish("zigbee2mqtt/Door", {"contact": True})
        sim.advance("1d")

        self.assertEqual((sim.messages, sim.events, sim.dead_letters), ([], [], []))
