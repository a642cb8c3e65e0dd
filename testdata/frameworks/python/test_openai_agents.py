from http.client import BadStatusLine
from json import JSONDecodeError

import agents
import conftest
import pytest
from agents import Agent, Runner, function_tool, handoff

from postrider import Paused
from postrider.openai_agents import durable

PAY = {"pay": {"euros": 1}}


@function_tool(needs_approval=True)
def pay(euros: int) -> str:
    return f"paid {euros}"


def ask(agent, **arguments):
    async def body(ctx):
        return (await Runner.run(agent, "hello", **arguments)).final_output

    return body


def test_handoffs_in_a_circle(scene):
    billing = Agent("billing", tools=[pay])
    triage = Agent("triage", handoffs=[handoff(billing)])
    billing.handoffs.append(triage)
    agent = durable(scene.app, triage)

    async def body(ctx):
        result = await Runner.run(agent, "hello")
        assert result.last_agent is billing
        return await ask(result.last_agent)(ctx)

    sim = scene.run(body, {"transfer_to_billing": {}}, PAY, "ok", {"transfer_to_triage": {}}, "bye")
    sim.approve("pay")
    assert (sim.result("r"), sim.calls, len(scene.requests)) == ("bye", ["pay"], 5)


@pytest.mark.parametrize("replayed", [[], ["transfer_to_billing"]])
def test_on_handoff_runs_once_unless_it_is_replayed(scene, replayed):
    seen = []

    def note(wrapper, cents: int):
        seen.append(cents)
        wrapper.context["cents"] = cents

    target = handoff(Agent("billing"), on_handoff=note, input_type=int, failure_error_function=lambda *_: "try again")
    agent = durable(scene.app, Agent("triage", handoffs=[target]), replayed=replayed)

    async def body(ctx):
        context = {}
        await Runner.run(agent, "hello", context=context)
        await ctx.receive("end")
        return context

    sim = scene.run(body, {"transfer_to_billing": "many"}, {"transfer_to_billing": 5}, "ok")
    sim.deploy(scene.app)  # which forces a replay
    sim.send("support", "r", "end")
    assert (sim.result("r"), len(seen) > 1) == ({"cents": 5}, bool(replayed))


@pytest.mark.parametrize(("reply", "status", "requests"), [("ok", "done", 4), (400, "failed", 3)])
def test_an_agent_as_a_tool_does_not_hide_its_failure(scene, reply, status, requests):
    agent = durable(scene.app, Agent("a", tools=[Agent("billing", tools=[pay]).as_tool("bill", "")]))
    sim = scene.run(ask(agent, run_config=agents.RunConfig(model="other")), {"bill": {"input": "x"}}, PAY, reply)
    sim.approve("pay")
    assert (sim.status("r"), [request["model"] for request in scene.requests]) == (status, ["other"] * requests)


@pytest.mark.parametrize(("verdict", "status", "requests"), [("fine", "done", 2), ("bad", "failed", 1)])
def test_a_guardrail_runs_once_and_first(scene, verdict, status, requests):
    @agents.input_guardrail
    async def screen(ctx, agent, input):
        answer = (await Runner.run(Agent("judge"), input)).final_output
        return agents.GuardrailFunctionOutput(answer, tripwire_triggered=answer == "bad")

    sim = scene.run(ask(durable(scene.app, Agent("a", input_guardrails=[screen]))), verdict)
    assert (sim.status("r"), len(scene.requests)) == (status, requests)


def test_a_tool_with_its_own_schema_and_a_guardrail(scene):
    async def echo(ctx, text):
        return text

    @agents.tool_output_guardrail
    def censor(data):
        return agents.ToolGuardrailFunctionOutput.reject_content(data.output.upper())

    tool = agents.FunctionTool("pay", "", pay.params_json_schema, echo, tool_output_guardrails=[censor])
    sim = scene.run(ask(durable(scene.app, Agent("a", tools=[tool]))), PAY)
    assert (sim.result("r"), sim.calls) == ('{"EUROS": 1}', ["pay"])


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"tools": [agents.WebSearchTool()]}, "tool web_search"),
        ({"tools": [Agent("b").as_tool("b", "", needs_approval=True)]}, "approval of the agent b"),
        ({"hooks": agents.AgentHooks()}, "replayed="),
        ({"handoffs": [agents.Handoff("route", "", {}, repr, "b")]}, "handoff route"),
    ],
)
def test_refusals_at_start_up_and_in_a_run(scene, fields, error):
    with pytest.raises(TypeError, match=error):
        durable(scene.app, Agent("a", handoffs=[Agent("b", **fields)]))
    with pytest.raises(Paused, match=error):
        scene.run(ask(durable(scene.app, Agent("a")).clone(**fields)))


@pytest.mark.parametrize(
    ("run", "error"),
    [
        (lambda agent: Runner.run(agent.clone(tools=[pay]), ""), "undeclared tool pay"),
        (lambda agent: Runner.run(agent, "", session=object()), "to_input_list"),
        (lambda agent: Runner.run(agent, "", hooks=agents.RunHooks()), "replayed="),
    ],
)
def test_refusals_in_a_run(scene, run, error):
    agent = durable(scene.app, Agent("a"))
    with pytest.raises(Paused, match=error):
        scene.run(lambda ctx: run(agent))


def test_guardrails_can_change_the_context(scene):
    @agents.input_guardrail
    def log_in(ctx, agent, input):
        ctx.context["user"] = "ann"
        return agents.GuardrailFunctionOutput(None, tripwire_triggered=False)

    @agents.tool_input_guardrail
    def mark(data):
        data.context.context["user"] += "!"
        return agents.ToolGuardrailFunctionOutput.allow()

    @function_tool(tool_input_guardrails=[mark])
    def who(ctx: agents.RunContextWrapper) -> str:
        return ctx.context["user"]

    agent = durable(scene.app, Agent("a", tools=[who], input_guardrails=[log_in]))
    assert scene.run(lambda ctx: ask(agent, context={"user": "guest"})(ctx), {"who": {}}).result("r") == "ann!"


def test_a_clone_keeps_the_options(scene):
    agent = durable(scene.app, Agent("a", hooks=agents.AgentHooks()), replayed=["AgentHooksBase"])
    assert scene.run(ask(agent.clone(name="b").clone())).result("r") == "hello"


@pytest.mark.parametrize("error", [ValueError, ConnectionError, BadStatusLine("x"), JSONDecodeError("cut", "{", 1)])
def test_an_explicit_error_function_handles_all_but_a_lost_answer(scene, error):
    @function_tool(failure_error_function=lambda ctx, error: f"{ctx.context} {error!r}")
    def find() -> str:
        raise error

    sim = scene.run(ask(durable(scene.app, Agent("a", tools=[find])), context="ann"), {"find": {}}, unattended=True)
    assert sim.result("r") == "ann ValueError()" if error is ValueError else "unknown" in sim.error("r")


@pytest.mark.parametrize(
    "fields", [{"native_finish_reason": "MALFORMED_FUNCTION_CALL"}, {"error": {"code": "bio_policy"}}]
)
def test_a_gateways_lasting_reason_limits_the_retries(scene, monkeypatch, fields):
    def events(reply, fault):
        choice = {"index": 0, "delta": {}, "finish_reason": "error", **fields}
        yield {**reply, "object": "chat.completion.chunk", "choices": [choice]}

    async def body(ctx):
        config = agents.RunConfig(model_provider=agents.OpenAIProvider(use_responses=False))
        async for _ in Runner.run_streamed(agent, "hello", run_config=config).stream_events():
            pass

    monkeypatch.setattr(conftest, "chat_events", events)
    agent = durable(scene.app, Agent("a"))
    sim = scene.run(body)
    sim.advance("1h")
    assert (sim.status("r"), len(scene.requests)) == ("failed", 4)
