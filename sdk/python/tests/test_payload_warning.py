"""The warning of a payload that the SDK of 0.3.0 gave a handler in another spelling."""

import pytest

from postrider import App, Sim, on


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize(
    ("hint", "payload", "value", "differs"),
    [
        (str, "1\n", "1\n", True),
        (str, "21.50", "21.50", True),
        (str, "true\0", "true\0", True),
        (str, '{"on": 1}', '{"on": 1}', True),
        (bytes, '"on"\n', b'"on"\n', True),
        (bytes, "1\0", b"1\0", False),
        (bytes, b"\xff", b"\xff", False),
        (str, "1", "1", False),
        (str, "on\n", "on\n", False),
        (str, '"on"\n', "on", False),
        (int, "1\n", 1, False),
    ],
)
def test_a_handler_is_warned_once(hint, payload, value, differs, strict, warnings):
    app, seen = App(strict=strict), []

    @app.agent(name="door")
    class Door:
        @on("doors/+")
        def moved(self, ctx, state: hint):
            seen.append(state)

    sim = Sim(app)
    for topic in ("doors/a", "doors/b"):
        sim.publish(topic, payload)

    assert seen == [value, value]
    assert ["Door.moved" in text and "0.3.0" in text for text in warnings()] == [True] * (differs and not strict)
