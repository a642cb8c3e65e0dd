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
