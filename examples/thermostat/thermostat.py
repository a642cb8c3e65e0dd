"""Controls one zigbee2mqtt radiator valve per run. README.md shows how to start it."""

import json
import sys
from datetime import datetime
from typing import Any

Json = dict[str, Any]

DAY, NIGHT = 21, 17  # setpoints in °C
SILENCE = sys.argv[1] if len(sys.argv) > 1 else "2h"  # a valve that reports nothing for this long is silent


def on_report(state: Json, reply: Json, message: Json) -> None:
    report = message.get("json")
    if not isinstance(report, dict) or "local_temperature" not in report:
        return  # another kind of device
    if state["silent"]:
        reply["events"].append({"type": "valve.recovered"})
    if state["topic"] is None:
        state["topic"] = message["topic"]
        send_setpoint(state, reply)
    state.update(celsius=report["local_temperature"], silent=False)
    # The watchdog: each report replaces the timer, whether it is still pending or has fired.
    reply["cancel"] = ["watchdog"]
    reply["commands"] = [{"type": "silence", "id": "watchdog", "in": SILENCE}]


def on_silence(state: Json, reply: Json) -> None:
    state["silent"] = True
    reply["events"].append({"type": "valve.silent", "data": {"last_celsius": state["celsius"]}})


def on_tick(state: Json, reply: Json, tick: Json) -> None:
    # After downtime only the latest tick arrives, so its time decides and not the number of ticks.
    hour = datetime.fromisoformat(tick["time"].replace("Z", "+00:00")).hour
    state["setpoint"] = DAY if 6 <= hour < 22 else NIGHT
    reply["events"].append({"type": "setpoint.changed", "data": {"celsius": state["setpoint"]}})
    if state["topic"] is not None:
        send_setpoint(state, reply)


def send_setpoint(state: Json, reply: Json) -> None:
    reply["messages"] = [{"topic": state["topic"] + "/set", "data": {"occupied_heating_setpoint": state["setpoint"]}}]


def handle(step: Json) -> Json:
    state = step["state"] or {"topic": None, "celsius": None, "setpoint": DAY, "silent": False}
    reply: Json = {"id": step["id"], "state": state, "events": []}
    kind, data = step["input"]["type"], step["input"]["data"]
    if kind == "mqtt.message":
        on_report(state, reply, data)
    elif kind == "silence":
        on_silence(state, reply)
    elif kind == "schedule.tick":
        on_tick(state, reply, data)
    return reply


for line in sys.stdin:
    print(json.dumps(handle(json.loads(line))), flush=True)
