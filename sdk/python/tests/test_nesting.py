"""A node accepts JSON that is nested more deeply than Python can parse."""

import json

import pytest
from conftest import TESTDATA
from processes import frame
from scenario import Scenario, cases_of

from postrider import Sim, on
from postrider._sim import node as _node
from postrider._workflow._cache import cache as _cache

CASES = dict(cases_of(json.loads((TESTDATA / "nesting.json").read_bytes())))
LIMIT = 900
TOO_DEEP = [LIMIT + 1, *range(920, 1000, 3), 1500, 9999]
REASON = "nested more than 900 levels deep"


def nested(depth):
    return "[" * depth + "]" * depth


@pytest.fixture
def deepen(monkeypatch, always_resume):
    """Returns a function that makes the string "DEEP" in an input reach the process as nested lists, as from a node."""
    cache = _cache.Cache(1 << 20)

    def use(depth):
        def exchange(program, request):
            head, label, input = frame(request).rpartition(b',"input":')
            line = head + label + input.replace(b'"DEEP"', nested(depth).encode())
            return json.loads(b"".join(program.answer(cache.parse(line), lambda: None, cache)))

        monkeypatch.setattr(_node, "_exchange", exchange)

    yield use
    cache.close()


@pytest.mark.parametrize("name", CASES)
def test_scenario(deepen, name):
    for depth in [LIMIT - 2] if "deepest" in name else TOO_DEEP:
        deepen(depth)
        Scenario().play(CASES[name])


def test_sim_makes_a_deep_payload_a_dead_letter(app):
    @app.agent
    class Meter:
        reports: int = 0

        @on("meter/report")
        def report(self, ctx):
            self.reports += 1

    sim = Sim(app)
    event = '{"specversion":"1.0","id":"1","source":"s","type":"t","data":' + nested(5000) + "}"
    refused = [*map(nested, [*TOO_DEEP, 100_000]), '{"a":' * 5000 + "1" + "}" * 5000, event]
    accepted = [nested(LIMIT - 2), "[" * 5000, ['"' + nested(5000)], [[]] * 5000]  # the input and its data are levels
    for payload in refused + accepted:
        sim.publish("meter/report", payload)
    assert [REASON in letter.error for letter in sim.dead_letters] == [True] * len(refused)
    assert sim.state("meter") == {"reports": len(accepted)}

    value = []
    for _ in range(5000):
        value = [value]
    with pytest.raises(ValueError, match="pass its JSON as text"):
        sim.publish("meter/report", value)
