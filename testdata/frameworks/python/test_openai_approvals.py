"""The option user_approvals of the adapter for the OpenAI Agents SDK."""

import gc
import json
import sys
import uuid
from pathlib import Path
from types import SimpleNamespace

import conftest
import pytest
from agents import Agent, RunConfig, RunContextWrapper, Runner, RunState, agent_tool_state, function_tool, handoff
from agents.mcp import MCPServerStdio
from agents.models.openai_provider import OpenAIProvider

from postrider import Failure, Paused, Sim
from postrider.openai_agents import durable

PAY, BILL, NOT_OPEN = {"pay": {"euros": 500}}, {"bill": {"input": "x"}}, "approval_not_open"


@function_tool(needs_approval=True)
def pay(euros: int) -> str:
    return f"paid {euros}"


@function_tool(needs_approval=True)
def refund() -> str:
    return "refunded"


@function_tool
def look() -> str:
    return "found"


def billing(**options):
    return Agent("billing", tools=[pay, refund, look]).as_tool("bill", "", **options)


class Chat:
    """Runs each turn as a workflow of its own, which gets the last one's state as a text."""

    def __init__(self, scene, is_streamed, uses_responses):
        self.scene, self.is_streamed, self.turns = scene, is_streamed, 0
        self.config = RunConfig(model_provider=OpenAIProvider(use_responses=uses_responses))

    async def run(self, input):
        if not self.is_streamed:
            return await Runner.run(self.agent, input, run_config=self.config)
        result = Runner.run_streamed(self.agent, input, run_config=self.config)
        async for _ in result.stream_events():
            pass
        return result

    def start(self, agent, *replies, **options):
        self.agent = durable(self.scene.app, agent, user_approvals=True, **options)

        @self.scene.app.workflow
        async def turn(ctx, data: dict):
            try:
                input = await restore(data) if data else "hello"
                result = await self.run(input)
            except Failure as failure:
                return {"output": failure.code}

            stored = result.to_state().to_string()
            await ctx.sleep(1)
            return {"output": result.final_output, "asks": [i.name for i in result.interruptions], "state": stored}

        async def restore(data):
            state = await RunState.from_string(self.agent, data["state"])
            for item in state.get_interruptions():
                if item.name in data["decisions"]:
                    decide(state, item, data["decisions"][item.name])
            return state

        self.scene.replies += replies
        self.sim = Sim(self.scene.app)
        return self.send({})

    def send(self, data):
        self.turns += 1
        self.sim.send("turn", run := f"t{self.turns}", "start", data)
        self.sim.advance(1)
        return self.sim.result(run) if self.sim.status(run) == "done" else None

    def resume(self, turn, **decisions):
        return self.send({"state": turn["state"], "decisions": decisions})


def decide(state, item, decision):
    if decision:
        state.approve(item, always_approve=decision == "always")
    else:
        state.reject(item, rejection_message="no")


def changed(turn, old, new):
    """Also removes the fingerprints with which the library notices changed calls."""
    text = turn["state"].replace(old, new)
    return json.loads(text, object_hook=lambda part: part | {"tool_invocations": {}} if "approvals" in part else part)


@pytest.fixture(params=["responses", "chat-stream"])
def chat(request, scene):
    return Chat(scene, "stream" in request.param, "responses" in request.param)


@pytest.fixture
def same_ids(monkeypatch):
    monkeypatch.setattr(conftest, "uuid", SimpleNamespace(uuid4=lambda: uuid.UUID(int=1)))


@pytest.mark.parametrize("chat", ["responses", "responses-stream", "chat", "chat-stream"], indirect=True)
@pytest.mark.parametrize(("decision", "output", "calls"), [(True, "paid 500", ["pay"]), (False, "no", [])])
def test_a_request_takes_one_decision(chat, decision, output, calls):
    asked = chat.start(Agent("a", tools=[pay]), PAY)
    assert (asked["asks"], chat.sim.calls, chat.sim.awaiting_approval) == (["pay"], [], [])
    assert chat.resume(asked, pay=decision)["output"] == output
    assert [chat.resume(asked, pay=again)["output"] for again in (True, False)] == [NOT_OPEN] * 2
    assert (chat.sim.calls, len(chat.scene.requests)) == (calls, 2)


@pytest.mark.parametrize("tool", [pay, billing(), billing(needs_approval=True)])
def test_a_decision_in_the_same_workflow(chat, tool):
    async def body(ctx):
        result = await chat.run("hello")
        while result.interruptions:
            state = result.to_state()
            decide(state, result.interruptions[0], await ctx.receive("decision"))
            result = await chat.run(state)
        assert result.last_agent is helper
        return result.final_output

    helper = Agent("helper", tools=[tool])
    chat.agent = durable(chat.scene.app, Agent("a", handoffs=[helper]), user_approvals=True)
    sim = chat.scene.run(body, {"transfer_to_helper": {}}, *[BILL] * (tool is not pay), PAY)
    while sim.status("r") != "done":
        assert sim.calls == []
        sim.send("support", "r", "decision", True)
    assert (sim.result("r"), sim.calls) == ("paid 500", ["pay"])


@pytest.mark.parametrize("nested", [False, True])
@pytest.mark.parametrize("first", [False, True])
def test_partial_decisions(chat, nested, first):
    agent = Agent("a", tools=[billing()] if nested else [pay, refund, look])
    asked = chat.start(agent, *[BILL] * nested, {**PAY, "refund": {}, "look": {}}, "done")
    assert chat.resume(asked)["asks"] == asked["asks"] == ["pay", "refund"]

    rest = chat.resume(asked, pay=first)
    assert (rest["asks"], chat.resume(rest, refund=True)["output"]) == (["refund"], "done")
    assert chat.resume(rest, refund=True)["output"] == NOT_OPEN
    assert chat.sim.calls == ["look", *["pay"] * first, "refund"]


@pytest.mark.parametrize("order", [("pay", "refund"), ("refund", "pay")])
def test_requests_of_an_agent_and_of_its_agent_as_a_tool(chat, order):
    asked = chat.start(Agent("a", tools=[billing(), refund]), {**BILL, "refund": {}}, PAY)
    rest = chat.resume(asked, **{order[0]: True})
    assert (rest["asks"], chat.sim.calls) == ([order[1]], [order[0]])
    chat.resume(rest, **{order[1]: True})
    assert (chat.resume(asked, pay=True, refund=True)["output"], chat.sim.calls) == (NOT_OPEN, [*order])


def test_a_handoff_to_an_agent_with_a_guarded_agent_as_a_tool(chat):
    helper = Agent("helper", tools=[billing(needs_approval=True, on_stream=repr)])
    asked = chat.start(Agent("a", handoffs=[handoff(helper)]), {"transfer_to_helper": {}}, BILL, PAY, replayed=["repr"])
    inner = chat.resume(asked, bill=True)
    assert (asked["asks"], inner["asks"]) == (["bill"], ["pay"])
    assert [chat.resume(inner, pay=True)["output"] for _ in range(2)] == ["paid 500", NOT_OPEN]
    assert chat.sim.calls == ["pay"]


@pytest.mark.parametrize(("euros", "asks", "verdicts"), [(5, [], [5]), (500, ["pay"], [500]), ("500", ["pay"], [])])
def test_an_approval_for_some_arguments(chat, euros, asks, verdicts):
    async def is_large(ctx, arguments, call_id):
        seen.append(arguments["euros"])
        return arguments["euros"] in range(100, 1000)

    seen, tool = [], function_tool(pay.__wrapped__, needs_approval=is_large)
    turn = chat.start(Agent("a", tools=[tool]), {"pay": {"euros": euros}})
    assert turn["asks"] == asks
    assert (chat.resume(turn, pay=True) if asks else turn)["output"] == f"paid {euros}"
    assert seen == verdicts


@pytest.mark.parametrize("nested", [False, True])
@pytest.mark.parametrize(("old", "new"), [(": 500", ": 900"), ("postrider:", "other:"), ('"pay"', '"refund"')])
def test_a_changed_state_approves_nothing(chat, nested, old, new):
    asked = chat.start(Agent("a", tools=[billing()] if nested else [pay, refund]), *[BILL] * nested, PAY)
    forged = chat.resume({"state": json.dumps(changed(asked, old, new))}, pay=True, refund=True)
    assert (forged["output"], chat.sim.calls, len(chat.scene.requests)) == (NOT_OPEN, [], 1 + nested)
    assert chat.resume(asked, pay=True)["output"] == "paid 500"


@pytest.mark.parametrize("nested", [False, True])
def test_a_change_that_the_library_notices_is_a_failure_too(chat, nested):
    asked = chat.start(Agent("a", tools=[billing() if nested else pay]), *[BILL] * nested, PAY)
    forged = chat.resume({"state": asked["state"].replace(": 500", ": 900")}, pay=True)
    assert (forged, chat.sim.calls) == ({"output": NOT_OPEN}, [])
    assert chat.resume(asked, pay=True)["output"] == "paid 500"


def test_a_changed_call_opens_no_request(chat):
    asked = chat.start(Agent("a", tools=[pay]), PAY)
    again = chat.resume({"state": json.dumps(changed(asked, ": 500", ": 900"))})
    assert (again["asks"], chat.resume(again, pay=True)["output"], chat.sim.calls) == (["pay"], NOT_OPEN, [])


def test_a_state_cannot_add_a_call_that_needs_no_approval(chat):
    asked = chat.start(Agent("a", tools=[pay, look]), PAY)
    state = changed(asked, '"pay"', '"look"')
    state["current_step"]["data"]["interruptions"] = state["last_processed_response"]["interruptions"] = []
    for name in ("generated_items", "session_items"):
        state[name] = [item for item in state[name] if item["type"] != "tool_approval_item"]
    state.pop("generated_session_item_indexes"), state.pop("current_response_generated_item_ownership", None)
    assert (chat.resume({"state": json.dumps(state)})["output"], chat.sim.calls) == (NOT_OPEN, [])


def test_always_approve_does_not_reach_a_later_call(chat):
    asked = chat.start(Agent("a", tools=[pay]), PAY, {"pay": {"euros": 900}})
    again = chat.resume(asked, pay="always")
    assert (again["asks"], chat.sim.calls) == (["pay"], ["pay"])
    assert chat.resume(again, pay=True)["output"] == "paid 900"


def test_a_call_that_the_library_lets_through_still_needs_a_decision(chat, monkeypatch):
    monkeypatch.setattr(RunContextWrapper, "get_approval_status", lambda *args, **kwargs: True)
    assert (chat.start(Agent("a", tools=[pay]), PAY)["output"], chat.sim.calls) == (NOT_OPEN, [])


def test_a_stored_state_is_the_same_in_a_replay(chat):
    async def body(ctx):
        stored = (await chat.run("hello")).to_state().to_string()
        await ctx.call("save", stored=stored)
        state = await RunState.from_json(chat.agent, json.loads(stored))
        state.approve(state.get_interruptions()[0])
        await ctx.call("save", stored=(await chat.run(state)).to_state().to_string())
        return await ctx.receive("end")

    chat.agent = durable(chat.scene.app, Agent("a", handoffs=[Agent("b", tools=[billing()])]), user_approvals=True)
    sim = chat.scene.run(body, {"transfer_to_b": {}}, BILL, PAY, save=lambda arguments: None)
    sim.deploy(chat.scene.app, force=False)
    sim.send("support", "r", "end", "ok")
    assert (sim.result("r"), sim.calls) == ("ok", ["save", "pay", "save"])


def test_chats_with_the_same_ids_have_their_own_requests(chat, same_ids):
    first, second = chat.start(Agent("a", tools=[pay]), PAY, PAY), chat.send({})
    outputs = [chat.resume(turn, pay=True)["output"] for turn in (first, first, second)]
    assert outputs == ["paid 500", NOT_OPEN, "paid 500"]


def test_a_tool_in_approve_needs_both(chat):
    asked = chat.start(Agent("a", tools=[pay]), PAY, approve=["pay"])
    assert (chat.sim.awaiting_approval, chat.resume(asked, pay=True)) == ([], None)
    chat.sim.approve("pay")
    assert chat.sim.calls == ["pay"]


def test_a_damaged_state_is_a_failure(chat):
    chat.start(Agent("a"))
    assert chat.resume({"state": "{"})["output"] == "UserError"


@pytest.mark.parametrize("where", ["server", "function", "agent"])
def test_an_mcp_tool(chat, tmp_path, where):
    def is_guarded(ctx, owner, tool):
        return tool.name == "pay"

    policy = {"server": {"pay": "always"}, "function": is_guarded}.get(where)
    command = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_server.py")), str(tmp_path)]}
    server = MCPServerStdio(command, name="bank", require_approval=policy, client_session_timeout_seconds=60)
    agent = Agent("a", mcp_servers=[server], mcp_config={"tool_needs_approval": where == "agent" and is_guarded})

    asked = chat.start(agent, {"pay": {}, "look": {}}, "done")
    assert [chat.resume(asked, pay=True)["output"] for _ in range(2)] == ["done", NOT_OPEN]
    assert [line.split()[0] for line in (tmp_path / "actions").read_text().splitlines()] == ["look", "pay"]


def test_an_interrupted_agent_as_a_tool_leaves_nothing_behind(chat):
    asked = chat.start(Agent("a", tools=[billing()]), BILL, PAY)
    chat.resume(asked)
    gc.collect()
    assert [value for name, value in vars(agent_tool_state).items() if name.startswith("_agent_tool_") and value] == []


def test_a_state_needs_the_option(scene):
    async def body(ctx):
        await Runner.run(agent, (await Runner.run(agent, "hello")).to_state())

    agent = durable(scene.app, Agent("a"))
    with pytest.raises(Paused, match="user_approvals=True"):
        scene.run(body)
