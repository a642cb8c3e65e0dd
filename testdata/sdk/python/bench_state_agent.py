"""The baseline for bench_state.py, which only parses and prints the state."""

import json
import sys

for line in sys.stdin.buffer:
    request = json.loads(line)
    print(json.dumps({"id": request["id"], "state": request["state"] or request["input"]["data"]}), flush=True)
