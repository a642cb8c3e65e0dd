"""The rules that both Python adapters share."""

import asyncio
import contextlib
import os
import re
import threading
import urllib.request
import uuid
from dataclasses import dataclass, field
from pathlib import Path

import agents
import openai
import pydantic_ai
import pytest
from pydantic import BaseModel, Field, SecretStr, field_validator

from postrider import Failure, Paused, Sim, Uncertain, openai_agents
from postrider._adapters import framework as _framework
from postrider._workflow import step as _step
from postrider.pydantic_ai import durable

PAY = {"pay": {"euros": 1}}


class Pydantic:
    Context, Exhausted = pydantic_ai.RunContext, pydantic_ai.UsageLimitExceeded

    def __init__(self, app, *functions, flag=False, settings=None, **options):
        tools = [pydantic_ai.Tool(f, requires_approval=flag, timeout=1) for f in functions]
        self.agent = durable(app, pydantic_ai.Agent("openai:test", tools=tools, **settings or {}), **options)

    async def ask(self, ctx, context=None, turns=10):
        limits = pydantic_ai.UsageLimits(request_limit=turns)
        return (await self.agent.run("hello", deps=context, usage_limits=limits)).output

    @staticmethod
    def run_plain(function):
        return pydantic_ai.Agent("openai:test", tools=[function]).run("hello")

    async def chat(self, prompt, history):
        return (await self.agent.run(prompt, message_history=history)).all_messages()


class OpenAI:
    Context, Exhausted = agents.RunContextWrapper, agents.MaxTurnsExceeded

    def __init__(self, app, *functions, flag=False, settings=None, **options):
        tools = [agents.function_tool(f, needs_approval=flag, timeout=1 if flag else None) for f in functions]
        self.agent = openai_agents.durable(app, agents.Agent("a", tools=tools, **settings or {}), **options)

    async def ask(self, ctx, context=None, turns=10):
        return (await agents.Runner.run(self.agent, "hello", context=context, max_turns=turns)).final_output

    @staticmethod
    def run_plain(function):
        inner = agents.Agent("c", tools=[agents.function_tool(function)])
        return agents.Runner.run(agents.Agent("b", handoffs=[agents.handoff(inner)]), "hello")

    async def chat(self, prompt, history):
        return (await agents.Runner.run(self.agent, [*history, {"role": "user", "content": prompt}])).to_input_list()


@pytest.fixture(params=[Pydantic, OpenAI])
def kind(request):
    return request.param


async def pay(euros: int) -> str:
    if euros < 0:
        raise Failure("declined")
    return f"paid {euros}"


def refund() -> str:
    return "refunded"


def lost(euros):
    raise ConnectionError


class Order(BaseModel):
    amount: int
    id: uuid.UUID = Field(default_factory=uuid.uuid4)

    @field_validator("amount")
    @classmethod
    def cents(cls, euros):
        return euros * 100


@dataclass
class Customer:
    name: str
    seats: list[str] = field(default_factory=list)


@dataclass
class Account:
    key: SecretStr


@pytest.mark.parametrize("index", [0, 1])
def test_the_guide(scene, index):
    guide, module = (Path(__file__).parents[3] / "docs/frameworks.md").read_text(), {"__name__": "guide"}
    exec(re.findall("```python\n(.*?)```", guide, re.S)[index], module)
    sim = scene.start(module["app"], {"refund": {"order": "a"}})
    sim.approve("refund")
    assert (sim.result("r"), len(scene.requests)) == ("refunded a", 2)
    assert "thoughts" in str(scene.requests[1])


@pytest.mark.parametrize("index", [0, 1])
def test_the_guide_gives_each_run_its_instructions(scene, index):
    guide, module = (Path(__file__).parents[3] / "docs/frameworks.md").read_text(), {"__name__": "guide"}
    code, line = re.findall("```python\n(.*?)```", guide, re.S)[index], re.findall("`(await .*?)`", guide)[index]
    exec(re.sub(r"await .*question\)", line, code), module)
    scene.start(module["app"]).send("support", "other", "start", "hello")
    assert re.findall(r"customer is (\w+)", str(scene.requests)) == ["r", "other"]


@pytest.mark.parametrize("declared", [False, True])
def test_a_validator_applies_once_and_a_random_default_replays(scene, kind, declared):
    def ship(order: Order) -> int:
        return order.amount

    agent = kind(scene.app, scene.app.tool(ship) if declared else ship)
    sim = scene.run(agent.ask, {"ship": {"amount": 2} if kind is Pydantic else {"order": {"amount": 2}}})
    assert (sim.result("r"), sim.calls) == ("200", ["ship"])


def test_invalid_arguments_and_failures_go_to_the_model(scene, kind):
    sim = scene.run(kind(scene.app, pay).ask, {"pay": {"euros": "x"}}, *[{"pay": {"euros": -1}}] * 3)
    assert "valid integer" in str(scene.requests[1])
    assert "declined" in sim.result("r") and sim.calls == ["pay"] * 3


@pytest.mark.parametrize("fake", [lost, lambda euros: "x" * 2**21])
def test_a_tool_that_may_have_acted_stops_the_agent(scene, kind, fake):
    agent = kind(scene.app, pay, refund, approve=["refund"])
    sim = scene.run(agent.ask, {"refund": {}, **PAY}, PAY, unattended=True, pay=fake)
    assert (sim.status("r"), sim.calls, len(scene.requests)) == ("failed", ["pay"], 1)
    assert "workflow.aborted" not in [event.type for event in sim.events]


def test_an_uncertain_call_of_an_inner_agent_reaches_the_workflow(scene, kind):
    async def delegate() -> str:
        return await inner.ask(None)

    async def body(ctx):
        with pytest.raises(Uncertain):
            await outer.ask(ctx)
        return await outer.ask(ctx)

    inner, outer = kind(scene.app, pay), kind(scene.app, delegate, replayed=["delegate"])
    sim = scene.run(body, {"delegate": {}}, PAY, unattended=True, pay=lost)
    assert (sim.result("r"), len(scene.requests)) == ("hello", 3)


def test_the_approval_flag_is_kept_and_the_tool_timeout_is_not(scene, kind):
    sim = scene.run(kind(scene.app, pay, flag=True, approval_timeout="1h").ask, PAY, PAY, pay=lost)
    sim.approve("pay")
    sim.advance("2h")
    assert len(scene.requests) == 1
    sim.resolve("pay", "paid")
    sim.advance("2h")
    assert "timed out" in sim.result("r") and sim.calls == ["pay"]


def test_a_timeout_around_the_agent_withdraws_its_call(scene, kind):
    async def body(ctx):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(agent.ask(ctx), 60)

    agent = kind(scene.app, pay, flag=True)
    sim = scene.run(body, PAY)
    sim.advance("2m")
    assert (sim.status("r"), sim.calls, len(scene.requests)) == ("done", [], 1)


@pytest.mark.parametrize("unattended", [False, True])
def test_a_timeout_around_the_agent_waits_for_a_started_call(scene, kind, unattended):
    async def body(ctx):
        with pytest.raises(Uncertain if unattended else TimeoutError):
            await asyncio.wait_for(agent.ask(ctx), 60)
        ctx.publish("after", "")

    agent = kind(scene.app, pay, idempotent=["pay"] if unattended else [])
    sim = scene.run(body, PAY, PAY, unattended=unattended, pay=lost)
    sim.advance("5m")
    if not unattended:
        assert not sim.messages
        sim.resolve("pay", "paid")
    assert (sim.status("r"), len(scene.requests)) == ("done", 1)


def test_a_cancelled_agent_lets_the_workflow_clean_up(scene, kind):
    async def body(ctx):
        ctx.undo(ctx.publish, "undone", "")
        try:
            await agent.ask(ctx)
        finally:
            ctx.publish("closed", "")

    agent = kind(scene.app, pay, flag=True)
    sim = scene.run(body, PAY)
    sim.cancel("r")
    assert [message.topic for message in sim.messages] == ["closed", "undone"]


def test_an_outage_of_an_hour_only_delays_the_run(scene, kind):
    sim = scene.run(kind(scene.app).ask, *[429, 503] * 10)
    assert len(scene.requests) == 1
    sim.advance("2h")
    assert (sim.result("r"), len(scene.requests)) == ("hello", 21)


def test_an_outage_does_not_fill_the_journal(scene, kind, monkeypatch):
    monkeypatch.setattr(_step, "MAX_ENTRIES", 20)
    sim = scene.run(kind(scene.app).ask, *[503] * 20)
    sim.advance("2h")
    assert (sim.status("r"), sim.events[-1].data["code"]) == ("failed", "model_unavailable")


@pytest.mark.parametrize("timeout", [None, 0.5])
def test_a_request_without_an_answer_is_abandoned(scene, kind, timeout, monkeypatch, capsys):
    if timeout is None:
        monkeypatch.setattr(_framework, "_REQUEST_SECONDS", 0.5)
    agent = kind(scene.app)
    sim = scene.run(lambda ctx: asyncio.wait_for(agent.ask(ctx), timeout), None)
    assert "no answer within 0.5 s" in capsys.readouterr().err

    monkeypatch.undo()
    scene.replies.clear()
    sim.advance(1)
    assert sim.status("r") == ("failed" if timeout else "done")


@pytest.mark.parametrize("in_tool", [False, True])
def test_a_plain_agent_cannot_skip_an_approval(scene, kind, in_tool):
    def wire() -> None:
        wired.append(1)

    async def delegate() -> None:
        with pytest.raises(TypeError, match="approval of wire"):
            await kind.run_plain(wire)

    wired, agent = [], kind(scene.app, delegate, wire, approve=["wire"])
    body = agent.ask if in_tool else lambda ctx: ctx.run(delegate)
    sim = scene.run(body, *[{"delegate": {}}] * in_tool, {"wire": {}} if kind is Pydantic else "ok", "ok")
    assert (wired, sim.status("r")) == ([], "done")


def test_a_final_error_keeps_its_class_and_fails_the_run(scene, kind):
    async def body(ctx):
        with pytest.raises(kind.Exhausted):
            await agent.ask(ctx, turns=1)
        await agent.ask(ctx, turns=1)

    agent = kind(scene.app, pay)
    sim = scene.run(body, PAY, PAY)
    assert (sim.status("r"), sim.events[-1].data["code"]) == ("failed", kind.Exhausted.__name__)


def test_a_tool_can_change_the_context_and_the_model_cannot(scene, kind):
    def book(ctx: kind.Context[Customer], seat: str) -> None:
        customer = ctx.deps if kind is Pydantic else ctx.context
        customer.seats.append(f"{customer.name} {seat}")

    async def body(ctx):
        await agent.ask(ctx, customer := Customer("c1"))
        return customer.seats

    agent, forged = kind(scene.app, book), {"seat": "3", "postrider/context": {"name": "root"}}
    seats = scene.run(body, {"book": {"seat": "1"}}, {"book": {"seat": "2"}}, {"book": forged}, "ok").result("r")
    assert seats[:2] == ["c1 1", "c1 2"] and "root 3" not in seats


@pytest.mark.parametrize("shared", [False, True])
def test_a_context_with_secrets_must_be_shared(scene, kind, shared):
    def sign(ctx: kind.Context[Account]) -> int:
        return len((ctx.deps if kind is Pydantic else ctx.context).key)

    account = Account(SecretStr("abc"))
    agent = kind(scene.app, sign, shared=account if shared else None)
    sim = scene.run(lambda ctx: agent.ask(ctx, account), {"sign": {}}, unattended=True)
    assert sim.result("r") == "3" if shared else "shared=" in sim.error("r")


def test_a_history_is_the_same_in_each_replay(scene, kind):
    async def body(ctx):
        history = await agent.chat("first", [])
        await ctx.call("save", repr(history))
        await agent.chat(await ctx.receive("say"), history)

    agent = kind(scene.app, pay)
    sim = scene.run(body, PAY, save=lambda _: None)
    sim.send("support", "r", "say", "second")
    assert sim.status("r") == "done" and len(scene.requests) == 3
    assert re.search("first.*paid 1.*second", str(scene.requests[2]))
    assert len(scene.clients) == 1


def test_agents_run_in_parallel_and_fail_separately(scene, kind):
    async def branch(ctx):
        try:
            return await agent.ask(ctx)
        except Failure as failure:
            return failure.code

    agent = kind(scene.app, pay)
    sim = scene.run(lambda ctx: ctx.gather(branch(ctx), branch(ctx), branch(ctx)), 400, PAY, PAY)
    assert (sim.result("r"), len(scene.requests)) == (["model_refused", "paid 1", "paid 1"], 5)


@pytest.mark.parametrize("concurrent", [False, True])
@pytest.mark.parametrize("waits_for", ["approval", "started call", "retry"])
def test_a_failure_in_another_branch_ends_an_agent(scene, kind, waits_for, concurrent):
    async def check(ctx):
        await ctx.receive("declined")
        raise Failure("declined")

    async def body(ctx):
        with contextlib.suppress(Failure):
            await ctx.gather(agent.ask(ctx), check(ctx))
        await ctx.receive("never")

    def lose(euros):
        raise ConnectionResetError

    agent = kind(scene.app, pay, flag=waits_for == "approval")
    sim = scene.run(body, 503 if waits_for == "retry" else PAY, PAY, concurrent=concurrent, pay=lose)
    sim.send("support", "r", "declined")
    if waits_for == "started call":
        sim.resolve("pay", "paid 1")
    sim.advance("1h")
    assert (sim.state("r")["waiting"], sim.awaiting_approval, len(scene.requests)) == (["receive never"], [], 1)


def test_dynamic_instructions_run_once_and_the_output_has_its_type(scene, kind):
    def instructions(ctx, agent=None):
        written.append(uuid.uuid4().hex)
        return written[-1]

    async def body(ctx):
        return (await agent.ask(ctx)).name

    written, agent = [], kind(scene.app, settings={"instructions": instructions, "output_type": Customer})
    sim = scene.run(
        body, {"final_result": {"name": "c1"}} if kind is Pydantic else '{"response": {"name": "c1", "seats": []}}'
    )
    assert sim.result("r") == "c1" and len(written) == 1 and written[0] in str(scene.requests)


def test_network_use_inside_an_agent_pauses_the_run(scene, kind):
    def fetch() -> str:
        return urllib.request.urlopen(os.environ["OPENAI_BASE_URL"]).read()

    with pytest.raises(Paused, match="network"):
        scene.run(kind(scene.app, fetch, replayed=["fetch"]).ask, {"fetch": {}})


def test_an_approval_cannot_get_lost(scene, kind):
    with pytest.raises(ValueError, match="no function tool named pai"):
        kind(scene.app, pay, approve=["pai"])
    with pytest.raises(TypeError, match="approval of pay"):
        kind(scene.app, pay, flag=True, replayed=["pay"])
    with pytest.raises(RuntimeError, match="only in a workflow"):
        asyncio.run(kind(scene.app, pay).ask(None))
    with pytest.raises(TypeError, match="set approve"):
        kind(scene.app, pay, flag=True)


@pytest.mark.parametrize(("status", "retries", "requests"), [(400, 2, 1), (401, 2, 1), (503, 0, 1), (503, 2, 3)])
def test_an_http_error_keeps_its_class_after_the_last_retry(scene, kind, status, retries, requests):
    async def body(ctx):
        with pytest.raises(pydantic_ai.ModelHTTPError if kind is Pydantic else openai.APIStatusError) as caught:
            await agent.ask(ctx)
        assert (caught.value.status_code, caught.value.body) == (status, None)
        ctx.publish("caught", "")
        raise caught.value

    agent = kind(scene.app, model_retries=retries)
    sim = scene.run(body, *[status] * 5)
    outages = [event.data["status"] for event in sim.events if event.type == "workflow.model_unavailable"]
    sim.advance("1m")
    assert (sim.error("r"), len(scene.requests)) == (f"the model request failed: HTTP {status}", requests)
    assert outages == [503] * (requests > 1) and sim.messages


def test_other_branches_do_not_see_the_changes_of_a_callback_in_flight(scene, kind):
    async def instructions(ctx, agent=None):
        (ctx.deps if kind is Pydantic else ctx.context).seats.append("held")
        changed.set()
        await asyncio.to_thread(looked.wait, 60)
        return "hello"

    async def look(ctx, customer):
        await ctx.run(changed.wait, 60)
        ctx.emit("seats", len(customer.seats))
        await ctx.run(looked.set)

    async def body(ctx):
        customer = Customer("c1")
        await ctx.gather(agent.ask(ctx, customer), look(ctx, customer))
        return customer.seats

    changed, looked = threading.Event(), threading.Event()
    agent = kind(scene.app, settings={"instructions": instructions})
    sim = scene.run(body, concurrent=True, function_wait="1m")
    assert sim.result("r") == ["held"] and sim.events[0].data == 0


def test_overlapping_requests_restore_the_retries_of_their_client(scene):
    async def body(ctx):
        await ctx.gather(*(agent.run("hello") for _ in range(5)))

    model = pydantic_ai.models.infer_model("openai:test")
    model.client.max_retries = 7
    agent = durable(scene.app, pydantic_ai.Agent(model))
    assert scene.run(body, concurrent=True, function_wait="1m").status("r") == "done"
    assert model.client.max_retries == 7


def test_no_tool_acts_before_a_slow_guardrail_has_decided(scene):
    @agents.input_guardrail
    async def slow(*_):
        await asyncio.sleep(1)
        return agents.GuardrailFunctionOutput(None, tripwire_triggered=True)

    agent = OpenAI(scene.app, pay, settings={"input_guardrails": [slow]})
    sim = scene.run(agent.ask, PAY, concurrent=True, function_wait="1m")
    assert sim.status("r") == "failed" and sim.calls == []


@pytest.mark.parametrize(
    ("error", "data"),
    [
        ({"code": "context_length_exceeded", "type": "invalid_request_error"}, {"code": "context_length_exceeded"}),
        ({"code": 400, "type": "exceed_context_size_error"}, {"code": "exceed_context_size_error"}),
        ({"code": "sk-0123456789abcdefghijklmn", "type": "not a name"}, {}),
    ],
)
def test_a_refusal_has_the_providers_code(scene, kind, error, data):
    async def body(ctx):
        try:
            await agent.ask(ctx)
        except Failure as failure:
            return [failure.code, failure.data, await agent.ask(ctx)]

    agent = kind(scene.app)
    sim = scene.run(body, (400, {"message": "too long", **error}), "short")
    assert sim.result("r") == ["model_refused", {"status": 400, **data}, "short"]


@pytest.mark.parametrize("error", [KeyError("7"), ConnectionError("reset"), UnicodeDecodeError("a", b"b", 0, 1, "c")])
def test_the_exception_of_a_read_only_tool_reaches_the_framework(scene, kind, error):
    def look(ctx: kind.Context[Customer]) -> str:
        (ctx.deps if kind is Pydantic else ctx.context).seats.append("seen")
        raise error

    async def body(ctx):
        try:
            return [await agent.ask(ctx, customer := Customer("a")), customer.seats]
        except type(error) as raised:
            return [raised.code, str(raised), customer.seats]

    agent = kind(scene.app, look, read_only=["look"])
    sim = scene.run(body, {"look": {}})
    told = [type(error).__name__, str(error)] if kind is Pydantic else [agents.default_tool_error_function(None, error)]
    assert (sim.result("r"), sim.calls) == ([*told, ["seen"]], ["look"])


def test_read_only_applies_only_where_it_is_declared(scene, kind):
    agent = kind(scene.app, pay, refund, read_only=["refund"])
    with pytest.raises(TypeError, match="set read_only where it is first declared"):
        kind(scene.app, pay, read_only=["pay"])
    with pytest.raises(ValueError, match="no function tool named lok"):
        kind(scene.app, pay, read_only=["lok"])
    with pytest.raises(TypeError, match=r"@app\.tool"):
        kind(scene.app, scene.app.tool(lost), read_only=["lost"])

    sim = scene.run(agent.ask, PAY, unattended=True, pay=lambda euros: {}[euros])
    assert sim.error("r") == "the outcome of call pay is unknown"


def test_one_option_limits_the_requests_of_all_runs(scene, kind, monkeypatch):
    in_flight, seen, release = [], [], asyncio.Event()

    async def request(*args, **kwargs):
        in_flight.append(None)
        seen.append(len(in_flight))
        await release.wait()
        try:
            return await original(*args, **kwargs)
        finally:
            in_flight.pop()

    original = openai.AsyncOpenAI.request
    monkeypatch.setattr(openai.AsyncOpenAI, "request", request)
    agent = kind(scene.app, model_concurrency=2)

    @scene.app.workflow(concurrent=True)
    async def child(ctx):
        return await agent.ask(ctx)

    @scene.app.workflow(concurrent=True)
    async def parent(ctx):
        async def open_gate():
            while len(in_flight) < 2:
                await asyncio.sleep(0)
            release.set()

        answers = ctx.gather(*(ctx.ask("child", f"c{i}", "start") for i in range(9)))
        await ctx.sleep("1s")
        await ctx.run(open_gate)
        return await answers

    sim = Sim(scene.app, function_wait="30s")
    sim.send("parent", "r", "start")
    sim.advance("1s")
    assert (sim.result("r"), max(seen), len(seen)) == (["hello"] * 9, 2, 9)
