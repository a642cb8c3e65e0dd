"""Counts MQTT readings, and emits each as an event. With the argument "watchdog", each step also re-arms a timer."""

import json
import sys

WATCHDOG = {"cancel": ["watchdog"], "commands": [{"type": "silent", "id": "watchdog", "in": "1h"}]}
extra = WATCHDOG if sys.argv[1:] == ["watchdog"] else {}

for line in sys.stdin:
    step = json.loads(line)
    reply = {
        "id": step["id"],
        "state": {"n": (step["state"] or {"n": 0})["n"] + 1},
        "events": [{"type": "reading", "data": step["input"]["data"]["json"]}],
        **extra,
    }
    print(json.dumps(reply, separators=(",", ":")), flush=True)
