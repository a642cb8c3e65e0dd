"""Answers each button press with an event and a retained message for the lamp. Its argument is a file for its PID."""

import json
import os
import sys
from pathlib import Path

Path(sys.argv[1]).write_text(str(os.getpid()))

for line in sys.stdin:
    step = json.loads(line)
    press = step["input"]["data"]
    reply = {
        "id": step["id"],
        "events": [{"type": "pressed", "data": press}],
        "messages": [{"topic": "home/lamp", "data": press, "retain": True}],
    }
    print(json.dumps(reply), flush=True)
