"""The agent of TestAPIMatchesItsDocument. It keeps each input as its state and publishes it. Some input types do more."""

import json
import sys
from typing import Any

EFFECTS: dict[str, dict[str, Any]] = {
    "finish": {"next": "done"},
    "pay": {"calls": [{"tool": "pay", "args": {"eur": 12.5}}]},
    "crash": {"calls": [{"tool": "crash", "args": None}]},
    "failed_undo": {
        "state": {"postrider_journal": 4, "journal": [{"step": 1, "tag": "t", "kind": "start", "ops": ["resume pay"]}]}
    },
    "oversized": {"messages": [{"topic": "lamp/set", "text": "x" * 30_000}]},
    "everything": {
        "commands": [{"type": "timer", "in": "30d"}, {"agent": "a@far", "run": "r", "type": "order"}],
        "messages": [{"topic": "lamp/set", "base64": "/w=="}],
    },
}

for line in sys.stdin:
    step = json.loads(line)
    kind, data = step["input"]["type"], step["input"]["data"]
    reply: dict[str, Any]
    if kind in ("terminal", "retryable"):
        reply = {"error": {"code": kind, "message": "out of paper"}}
    else:
        reply = {"state": data, "events": [{"type": "got", "data": data}], "cancellable": True, **EFFECTS.get(kind, {})}
    print(json.dumps({"id": step["id"], **reply}), flush=True)
