# counter.py with the payload sizes of the benchmarks: 1 KiB of state and two events with 300 B of data each.
import sys, json
for line in sys.stdin:
    step = json.loads(line)
    n = (step["state"] or {"n": 0})["n"] + 1
    event = {"type": "counted", "data": {"n": n, "pad": "x" * 280}}
    print(json.dumps({"id": step["id"], "state": {"n": n, "pad": "x" * 1004}, "events": [event, event]}), flush=True)
