"""The counter of bench.py, without the SDK and without validation."""

import json
import sys

for line in sys.stdin.buffer:
    request = json.loads(line)
    count = (request["state"] or {"count": 0})["count"] + 1
    event = {"type": "counted", "data": {"count": count, "celsius": request["input"]["data"]["celsius"]}}
    print(json.dumps({"id": request["id"], "state": {"count": count}, "events": [event]}), flush=True)
