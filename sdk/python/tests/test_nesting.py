"""A node accepts JSON that is nested more deeply than Python can parse."""

import json

import pytest
from conftest import Shop
from processes import frame

from postrider import Paused, Sim, on
from postrider._sim import node as _node
from postrider._workflow._cache import cache as _cache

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


async def valve(ctx):
    ctx.undo(ctx.publish, "valve", "CLOSE")
    ctx.publish("valve", "OPEN")
    await ctx.message("state", timeout="10s")
    await ctx.sleep(1)


@pytest.mark.parametrize("unattended", [True, False])
def test_a_deep_message_blocks_neither_later_starts_nor_a_timeout(deepen, unattended):
    for depth in TOO_DEEP:
        deepen(depth)
        shop = Shop(valve, topic="go", listen="state", unattended=unattended)
        shop.sim.publish("go", '"DEEP"')
        shop.sim.publish("go", 1)
        shop.sim.publish("state", '"DEEP"')
        assert shop.published == ["OPEN"]

        shop.sim.advance("10s")
        assert shop.published == ["OPEN", "CLOSE"]
        assert [REASON in letter.error for letter in shop.sim.dead_letters] == [True, True]


def test_a_deep_result_is_never_a_dead_letter_for_which_the_workflow_waits(app, deepen):
    async def flow(ctx):
        ctx.undo(ctx.publish, "valve", "CLOSE")
        await ctx.call("read")

    app.workflow(name="attended")(flow)
    app.workflow(name="unattended", unattended=True)(flow)
    for depth in TOO_DEEP:
        deepen(depth)
        sim = Sim(app, read=lambda _: "DEEP")
        sim.send("unattended", "u", "start")
        with pytest.raises(Paused, match=REASON):
            sim.send("attended", "a", "start")
        sim.cancel("a")
        assert (sim.messages, sim.dead_letters) == ([("valve", "CLOSE")] * 2, [])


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


def test_a_journal_can_hold_the_deepest_message(deepen):
    deepen(LIMIT - 2)
    shop = Shop(valve, topic="go", listen="state")
    shop.sim.publish("go", '"DEEP"')
    shop.sim.publish("state", '"DEEP"')
    shop.sim.advance("1s")
    assert shop.sim.status(*shop.sim.runs("flow")) == "done"
