"""Stopping an agent of the OpenAI Agents SDK, and the history that remains."""

import asyncio
import sys
from pathlib import Path

import agents
import pytest
from agents import Agent, RunConfig, Runner, function_tool
from agents.mcp import MCPServerStdio
from agents.models.openai_provider import OpenAIProvider

from postrider import Uncertain
from postrider._adapters.openai_agents.history import History
from postrider.openai_agents import durable

NOT_PERFORMED = "error: the run was stopped, and this call was not performed"
THREE = {"look": {}, "pay": {}, "refund": {}}


@function_tool
def look() -> str:
    return "found"


@function_tool
def pay() -> str:
    raise ConnectionError  # so the call stays open until the test resolves it


@function_tool(needs_approval=True)
def refund() -> str:
    return "refunded"


@pytest.fixture(params=[True, False], ids=["responses", "chat"])
def config(request):
    return RunConfig(model_provider=OpenAIProvider(use_responses=request.param))


def stoppable(agent, config=None, mode="immediate"):
    """Returns a workflow that continues the chat after a stop. Its result is the outputs of the calls, by tool."""

    async def body(ctx):
        async def stop():
            await ctx.receive("stop")
            result.cancel(mode)

        result = Runner.run_streamed(agent, "hello", run_config=config)
        stopper = asyncio.create_task(stop())
        async for _ in result.stream_events():
            pass
        stopper.cancel()

        history = result.to_input_list()
        assert not result.interruptions
        await Runner.run(agent, [*history, {"role": "user", "content": "go on"}], run_config=config)
        return outputs(history)

    return body


def outputs(history):
    calls = [item for item in history if item.get("type") == "function_call"]
    results = [item for item in history if item.get("type") == "function_call_output"]
    assert sorted(call["call_id"] for call in calls) == sorted({result["call_id"] for result in results})
    assert len(calls) == len(results)
    return {
        call["name"]: result["output"] for call in calls for result in results if result["call_id"] == call["call_id"]
    }


def stop(sim):
    sim.send("support", "r", "stop")


@pytest.mark.parametrize("user_approvals", [False, True])
def test_a_stop_awaits_a_started_call_and_withdraws_an_approval(scene, config, user_approvals):
    agent = durable(scene.app, Agent("a", tools=[look, pay, refund]), user_approvals=user_approvals)
    sim = scene.run(stoppable(agent, config), THREE)
    stop(sim)
    assert (sim.status("r") != "done", sim.awaiting_approval) == (True, [])

    sim.resolve("pay", "paid")
    assert sim.result("r") == {"look": "found", "pay": "paid", "refund": NOT_PERFORMED}
    assert (len(scene.requests), "paid" in str(scene.requests[1]), sim.runs("user-approvals")) == (2, True, [])


def test_a_stop_after_the_turn(scene, config):
    agent = durable(scene.app, Agent("a", tools=[look, pay, refund]), user_approvals=True)
    sim = scene.run(stoppable(agent, config, "after_turn"), THREE)
    stop(sim)
    sim.resolve("pay", "paid")
    assert sim.result("r") == {"look": "found", "pay": "paid", "refund": NOT_PERFORMED}
    assert (len(scene.requests), sim.runs("user-approvals")) == (2, [])


@pytest.mark.parametrize("reply", [None, 503])
def test_a_stop_interrupts_a_model_request(scene, config, reply):
    agent = durable(scene.app, Agent("a", tools=[look]))
    sim = scene.run(stoppable(agent, config), {"look": {}}, reply, concurrent=True, function_wait=0.2)
    while len(scene.requests) < 2:
        sim.advance(0)

    stop(sim)
    while sim.status("r") not in ("done", "failed"):
        sim.advance(0)
    assert sim.result("r") == {"look": "found"}


def test_a_stop_in_a_resumed_run(scene, config):
    async def body(ctx):
        first = await Runner.run(agent, "hello", run_config=config)
        state = first.to_state()
        for item in first.interruptions:
            state.approve(item)

        result = Runner.run_streamed(agent, state, run_config=config)
        await ctx.receive("stop")
        result.cancel()
        early = outputs(result.to_input_list())
        async for _ in result.stream_events():
            pass
        return [early["pay"], outputs(result.to_input_list())]

    guarded = function_tool(pay.__wrapped__, needs_approval=True)
    agent = durable(scene.app, Agent("a", tools=[look, guarded, refund]), user_approvals=True, approve=["refund"])
    sim = scene.run(body, THREE)
    stop(sim)
    sim.resolve("pay", "paid")
    early, late = sim.result("r")
    assert ("unknown" in early, late) == (True, {"look": "found", "pay": "paid", "refund": NOT_PERFORMED})


@pytest.mark.parametrize("turns", range(0, 12, 2))
def test_a_stop_just_after_a_decision_closes_its_requests(scene, turns):
    async def body(ctx):
        first = await Runner.run(agent, "hello")
        state = first.to_state()
        for item in first.interruptions:
            state.approve(item)

        result = Runner.run_streamed(agent, state)
        for _ in range(turns):
            await asyncio.sleep(0)
        result.cancel()
        async for _ in result.stream_events():
            pass
        return outputs(result.to_input_list())

    guarded = function_tool(look.__wrapped__, needs_approval=True)
    agent = durable(scene.app, Agent("a", tools=[guarded, refund]), user_approvals=True)
    sim = scene.run(body, {"look": {}, "refund": {}})
    assert (sim.result("r"), sim.calls) == ({"look": NOT_PERFORMED, "refund": NOT_PERFORMED}, [])
    assert [sim.state(run)["open"] for run in sim.runs("user-approvals")] in ([{}], [{}, {}])


@pytest.mark.parametrize("on_stream", [None, repr])
def test_a_stopped_agent_as_a_tool_names_its_calls(scene, on_stream):
    tool = Agent("billing", tools=[look, pay, refund]).as_tool("bill", "", on_stream=on_stream)
    agent = durable(scene.app, Agent("a", tools=[tool]), replayed=["repr"])
    sim = scene.run(stoppable(agent), {"bill": {"input": "x"}}, THREE)
    stop(sim)
    sim.resolve("pay", "paid")
    assert sim.result("r")["bill"].endswith("these calls: look({}) -> found; pay({}) -> paid")


def test_a_stop_during_a_handoff(scene, config):
    agent = durable(scene.app, Agent("a", tools=[pay], handoffs=[Agent("b")]))
    sim = scene.run(stoppable(agent, config), {"pay": {}, "transfer_to_b": {}})
    stop(sim)
    sim.resolve("pay", "paid")
    assert sim.result("r") == {"pay": "paid", "transfer_to_b": NOT_PERFORMED}


def test_a_stop_awaits_an_mcp_tool(scene, tmp_path):
    command = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_server.py")), str(tmp_path)]}
    server = MCPServerStdio(command, name="bank", client_session_timeout_seconds=60)
    agent = durable(scene.app, Agent("a", mcp_servers=[server]), approve=["bank.refund"])
    sim = scene.run(stoppable(agent), {**THREE, "pay": {"order": "hidden"}})
    stop(sim)
    sim.resolve("bank.pay", "paid")
    found = [{"type": "input_text", "text": "done: look"}]
    assert sim.result("r") == {"look": found, "pay": "paid", "refund": NOT_PERFORMED}


def test_an_unchecked_output_stays_out_of_the_history(scene):
    @agents.tool_output_guardrail
    def censor(data):
        return agents.ToolGuardrailFunctionOutput.reject_content("censored")

    tool = function_tool(pay.__wrapped__, tool_output_guardrails=[censor])
    sim = scene.run(stoppable(durable(scene.app, Agent("a", tools=[tool]))), {"pay": {}})
    stop(sim)
    sim.resolve("pay", "secret")
    assert sim.result("r")["pay"].startswith("the call was performed")


@pytest.mark.parametrize("error", [None, "declined"])
def test_cancelling_the_task_of_a_run(scene, error):
    async def body(ctx):
        task = asyncio.create_task(Runner.run(agent, "hello"))
        await ctx.receive("stop")
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        return "stopped"

    agent = durable(scene.app, Agent("a", tools=[look, pay, refund]))
    sim = scene.run(body, THREE)
    stop(sim)
    assert (sim.status("r") != "done", sim.awaiting_approval) == (True, [])
    sim.resolve("pay", error=error)
    assert (sim.result("r"), len(scene.requests)) == ("stopped", 1)


def test_a_stop_does_not_hide_an_uncertain_call(scene):
    async def body(ctx):
        result = Runner.run_streamed(agent, "hello")
        await ctx.receive("stop")
        result.cancel()
        with pytest.raises(Uncertain):
            async for _ in result.stream_events():
                pass
        return outputs(result.to_input_list())

    agent = durable(scene.app, Agent("a", tools=[pay]))
    sim = scene.run(body, {"pay": {}}, unattended=True)
    stop(sim)
    assert "unknown" in sim.result("r")["pay"]


@pytest.mark.parametrize("is_older", [False, True])
def test_a_replay_gets_the_history_that_its_run_has_used(scene, monkeypatch, is_older):
    async def body(ctx):
        result = Runner.run_streamed(agent, "hello")
        await ctx.receive("stop")
        result.cancel()
        async for _ in result.stream_events():
            pass
        await ctx.call("save", history=(history := result.to_input_list()))
        await ctx.receive("end")
        return [*outputs(history)]

    agent = durable(scene.app, Agent("a", tools=[refund]))
    with monkeypatch.context() as patch:
        if is_older:  # releases up to 0.5.0 leave the history as it is
            patch.setattr(History, "complete", lambda *args: None)
        sim = scene.run(body, {"refund": {}}, save=lambda arguments: None)
        stop(sim)

    sim.deploy(scene.app)
    sim.send("support", "r", "end")
    assert sim.result("r") == ([] if is_older else ["refund"])
