"""A Postrider agent that counts the inputs of each run.

It reads one JSON request per line from stdin, and writes one JSON reply per line to stdout.
"""

import json
import sys
from typing import Any


def step(request: dict[str, Any]) -> dict[str, Any]:
    """Computes one step. Keep everything in the state, because one process serves many runs."""
    state = request["state"] or {"count": 0}  # None in the first step of a run
    state["count"] += 1

    # The sender's JSON is in request["input"]["data"]. Stderr goes to the node's log.
    if request["input"]:  # None after a reply with "next": "continue"
        print(f"run {request['run']} got an input of type {request['input']['type']}", file=sys.stderr)

    # Postrider commits the state and the events together, and then publishes the events.
    # A reply may also have "commands" for timers and other agents, and "messages" for devices.
    # If the agent drives a device, host it with --unattended, so that no failure stops it.
    return {
        "id": request["id"],
        "state": state,
        "events": [{"type": "counted", "data": {"count": state["count"]}}],
    }


if __name__ == "__main__":
    for line in sys.stdin.buffer:  # bytes, because requests are UTF-8 in any locale
        print(json.dumps(step(json.loads(line))), flush=True)
