"""Sim does for a workflow what a node does."""

from datetime import timedelta
from unittest.mock import Mock

import pytest

from postrider import App, Failure, Sim, current_call, on

LOST = TimeoutError("no answer")


def shop(workflow, unattended=False):
    app = App()
    app.workflow(name="flow", unattended=unattended)(workflow)
    options = {"charge": {"idempotent": True}, "ship": {"approve": True}, "label": {"concurrency": 1}}
    for name in ("charge", "ship", "label", "check", "refund", "release"):
        app.tool(name=name, **options.get(name, {}))(lambda: None)

    @app.workflow
    async def child(ctx, count: int):
        ctx.undo("release")
        await ctx.sleep("1h")

    @app.agent
    class Stock:
        @on("count")
        def count(self, ctx, shelf: int):
            return shelf

    return app


def start(workflow, data=None, unattended=False, **fakes):
    sim = Sim(shop(workflow, unattended), **fakes)
    sim.send("flow", "r", "start", data)
    return sim


async def pay(ctx, timeout=None):
    ctx.undo("refund")
    return await ctx.call("charge", retry=2, timeout=timeout)


async def parent(ctx, question):
    ctx.undo("refund")
    await ctx.ask(*question)


def test_an_error_does_not_settle_an_unknown_attempt():
    keys = []

    def charge():
        keys.append(current_call().key)
        raise LOST if len(keys) == 1 else Failure("409")

    sim = start(pay, charge=charge)
    sim.advance("1d")
    assert (sim.uncertain, keys) == (["charge"], keys[:1] * 5)

    sim.retry("charge")
    assert (sim.uncertain, set(keys)) == (["charge"], {keys[0]})


def test_a_final_error_settles_an_unknown_attempt():
    sim = start(pay, charge=Mock(side_effect=[LOST, Failure("stolen", retry=False)]))
    assert (sim.calls, sim.error("r")) == (["charge", "charge", "refund"], "stolen")


def test_an_unattended_call_outlasts_an_outage():
    charge = Mock(side_effect=LOST, return_value="receipt")
    sim = start(pay, unattended=True, charge=charge)
    sim.advance("63s")
    assert sim.calls == ["charge"] * 7

    charge.side_effect = None
    sim.advance("2h")
    assert (sim.result("r"), len(sim.calls)) == ("receipt", 8)


@pytest.mark.parametrize("timeout, minutes", [(None, 60), ("2m", 2), ("3h", 180)])
def test_an_unattended_call_is_uncertain_at_its_deadline(timeout, minutes):
    sim = start(pay, timeout, unattended=True, charge=Mock(side_effect=LOST))
    sim.advance(timedelta(minutes=minutes, seconds=-1))
    assert sim.status("r") == "idle"

    sim.advance("1s")
    assert (sim.calls[-1], sim.events[-1].data["cause"]) == ("refund", "uncertain")


def test_a_cancellation_ends_the_retries():
    sim = start(pay, unattended=True, charge=Mock(side_effect=LOST))
    sim.cancel("r")
    sim.advance("2h")
    assert (sim.status("r"), sim.calls) == ("failed", ["charge", "refund"])


def test_a_failure_withdraws_only_what_a_node_has_not_started():
    async def flow(ctx):
        calls = [ctx.call(tool) for tool in ("check", "ship", "label", "label", "charge")]
        await calls[0]

    sim = start(flow, check=Mock(side_effect=Failure("fraud")))
    assert (sim.status("r"), sim.calls) == ("failed", ["check", "label", "charge"])


def test_a_failed_branch_withdraws_an_approval():
    async def flow(ctx):
        await ctx.gather(ctx.call("check"), ctx.call("ship"))

    sim = start(flow, check=Mock(side_effect=Failure("fraud")))
    assert (sim.error("r"), sim.awaiting_approval) == ("fraud", [])


def test_a_refused_reply_makes_an_unattended_workflow_clean_up():
    async def flow(ctx):
        await pay(ctx)
        ctx.publish("postrider/x", 1)

    sim = start(flow, unattended=True)
    assert (sim.status("r"), sim.calls, sim.dead_letters) == ("failed", ["charge", "refund"], [])
    assert "refused" in sim.error("r")


@pytest.mark.parametrize("agent, status", [("child", "idle"), ("child@hq", "failed")])
def test_a_parent_waits_only_for_a_local_child(agent, status):
    sim = start(parent, [agent, "c", "start", 1], release=Mock(side_effect=LOST))
    sim.cancel("r")
    assert (sim.status("r"), sim.uncertain) == (status, ["release"])

    sim.resolve("release")
    assert (sim.status("r"), sim.status("c"), len(sim.commands), sim.dead_letters) == ("failed", "failed", 1, [])
    assert any(event.type == "workflow.cancel_unconfirmed" for event in sim.events) == ("@" in agent)


def test_a_parent_does_not_cancel_the_run_of_another_asker():
    sim = start(parent, ["child", "c", "start", 1], release=Mock(side_effect=Failure("jammed")))
    sim.cancel("c")
    sim.send("flow", "other", "start", ["child", "c", "start", 1])
    sim.cancel("other")
    assert (sim.status("other"), sim.status("c"), sim.calls) == ("failed", "paused", ["release", "refund"])


def test_force_skips_the_undo_and_answers_the_parent():
    sim = start(parent, ["child", "c", "start", 1])
    sim.cancel("c", "stuck", force=True)
    sim.advance("2h")
    assert sim.error("c") == "cancelled by an operator: stuck"
    assert (sim.status("r"), sim.calls, sim.dead_letters) == ("failed", ["refund"], [])


@pytest.mark.parametrize(
    "agent, type, unattended, status",
    [("child", "start", False, "failed"), ("stock", "count", True, "failed"), ("stock", "count", False, "idle")],
)
def test_a_dead_question_is_answered_unless_an_operator_may_requeue_it(agent, type, unattended, status):
    sim = start(parent, [agent, "c", type, "many"], unattended)
    assert (sim.status("r"), len(sim.dead_letters)) == (status, 1)

    sim.cancel("c", force=True)
    assert sim.error("r").startswith(f"run c of {agent} cannot answer: ")


def test_a_fake_agent_keeps_the_code_of_its_failure():
    sim = start(parent, ["bank", "b", "pay"], bank=Mock(side_effect=Failure("no", code="limit")))
    assert sim.events[-1].data["code"] == "limit"


def test_select_gets_a_forwarded_message_before_its_overdue_timeout():
    async def flow(ctx):
        return (await ctx.select("open", "close", timeout="1h")).type

    app = shop(flow)

    @app.agent
    class Button:
        @on("home/button")
        def pressed(self, ctx):
            ctx.send("flow", "r", "close")

    sim = Sim(app)
    sim.send("flow", "r", "start")
    sim.stop()
    sim.publish("home/button", 1)
    sim.advance("2h")
    sim.start()
    assert sim.result("r") == "close"


@pytest.mark.parametrize("unattended", [False, True])
def test_deploy_can_refuse_code_that_strands_a_workflow(unattended):
    def valve(percent):
        async def flow(ctx):
            ctx.publish("valve", percent)
            await ctx.sleep("1h")

        return shop(flow, unattended)

    sim = Sim(valve(100))
    sim.send("flow", "r", "start")
    with pytest.raises(ValueError, match=r"\nr: .*test_sim.py:\d+"):
        sim.deploy(valve(80), force=False)
    sim.advance("1h")
    assert sim.status("r") == "done"

    sim.send("flow", "stranded", "start")
    sim.deploy(valve(80))
    sim.deploy(valve(60), force=False)


def test_deploy_can_refuse_code_without_the_handler_of_a_timer():
    def lamp(timer):
        app = App()

        @app.agent
        class Lamp:
            @on("motion")
            def motion(self, ctx):
                ctx.timer(timer, "1m")

            @on(timer)
            def off(self, ctx):
                pass

        return app

    sim = Sim(lamp("off"))
    sim.send("lamp", "hall", "motion")
    sim.stop()
    sim.send("lamp", "hall", "unknown")
    with pytest.raises(ValueError, match=r"hall: .*off"):
        sim.deploy(lamp("dark"), force=False)

    sim.start()
    sim.advance("1m")
    sim.deploy(lamp("dark"), force=False)


def test_a_workflow_may_have_more_effects_than_a_handler():
    app = App()

    @app.workflow
    async def wide(ctx):
        for _ in range(1200):
            ctx.emit("part")

    sim = Sim(app)
    sim.send("wide", "w", "start")
    assert sim.status("w") == "done"
