"""The work of an app grows no faster than its devices."""

import sys

from postrider import App


def lines_run(work):
    count = 0

    def trace(frame, event, arg):
        nonlocal count
        count += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
    return count


def start(devices):
    app = App()
    app.devices("lamp", map(str, range(devices)), command="lamps/{}/set", report="lamps/{}/state", rest="OFF")
    return app


def test_declaring_grows_no_faster_than_the_devices():
    def declare(devices):
        return lines_run(lambda: list(start(devices)._program.describe()))

    declare(1)
    assert declare(1000) < 11 * declare(100)


def test_a_step_does_not_grow_with_the_devices():
    def step(devices, type, data):
        agent = start(devices)._program.agents["lamp"]
        request = {
            "tenant": "default",
            "agent": "lamp",
            "run": "lamp-0",
            "now": "2027-01-01T00:00:00Z",
            "state": None,
            "input": {"type": type, "data": data},
        }
        assert agent.step(request, None)["messages"][0]["topic"] == "lamps/0/set"
        return lines_run(lambda: agent.step(request, None))

    for input in [("mqtt.connected", {}), ("mqtt.message", {"topic": "lamps/0/state", "text": "ON"})]:
        assert step(1000, *input) < 1.1 * step(10, *input)
