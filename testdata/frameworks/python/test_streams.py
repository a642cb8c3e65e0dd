"""Streams in both Python adapters, with Chat Completions and with Responses."""

import asyncio
import contextlib
import gc
import itertools
import json
import threading
from types import AsyncGeneratorType, SimpleNamespace

import agents
import openai
import pydantic_ai
import pytest
from pydantic import BaseModel
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.ui.vercel_ai import VercelAIAdapter

from postrider import Failure, openai_agents
from postrider._adapters import streams as _streams
from postrider._base import guard as _guard
from postrider.pydantic_ai import durable

pytestmark = pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")

PAY = {"pay": {"euros": 1}}


def pay(euros: int) -> str:
    return f"paid {euros}"


class RunStream:
    model = "openai-chat:test"

    def __init__(self, app, **options):
        agent = pydantic_ai.Agent(self.model, instructions="confidential", tools=[pay])
        agent.output_validator(lambda text: text)  # for which the library would use a thread
        self.agent = durable(app, agent, **options)

    async def ask(self, ctx):
        async with self.agent.run_stream("hello") as result:
            return [text async for text in result.stream_text()][-1]


class RunStreamEvents(RunStream):
    model = "openai:test"

    async def ask(self, ctx):
        async with self.agent.run_stream_events("hello") as events:
            parts = [event.part async for event in events if isinstance(event, pydantic_ai.PartEndEvent)]
        return parts[-1].content


class Iter(RunStream):
    async def ask(self, ctx):
        async with self.agent.iter("hello") as run:
            async for node in run:
                if self.agent.is_model_request_node(node):
                    async with node.stream(run.ctx) as events:
                        assert [event async for event in events]
            await ctx.run(len, run.result.all_messages_json().decode())  # a replay compares them
        return run.result.output


class Responses:
    model = "test"

    def __init__(self, app, **options):
        agent = agents.Agent("a", instructions="confidential", model=self.model, tools=[agents.function_tool(pay)])
        self.agent = openai_agents.durable(app, agent, **options)

    async def ask(self, ctx):
        result = agents.Runner.run_streamed(self.agent, "hello")
        events = [event.data async for event in result.stream_events() if event.type == "raw_response_event"]
        text = "".join(e.delta for e in events if isinstance(e, openai.types.responses.ResponseTextDeltaEvent))
        assert text == result.final_output and result.last_agent is self.agent
        return text


class Chat(Responses):
    model = agents.OpenAIChatCompletionsModel("test", openai.AsyncOpenAI())


@pytest.fixture(params=[RunStream, RunStreamEvents, Iter, Responses, Chat])
def kind(request):
    return request.param


def attempts(chunks):
    """Returns the request and the text of each attempt."""
    found = []
    for chunk in chunks:
        if chunk.index == 0:
            found.append([chunk.request, ""])
        found[-1][1] += chunk.text
    return found


@pytest.mark.parametrize("concurrent", [False, True])
def test_the_handler_gets_chunks_live_and_never_in_a_replay(scene, kind, concurrent):
    chunks, arrived, live = [], threading.Event(), []

    def on_stream(chunk):
        chunks.append(chunk)
        if chunk.text:
            arrived.set()

    async def body(ctx):
        text = await agent.ask(ctx)
        await ctx.sleep("1h")
        return text

    agent = kind(scene.app, on_stream=on_stream, approve=["pay"])
    sim = scene.run(body, PAY, ("all is paid", lambda: live.append(arrived.wait(8))), concurrent=concurrent)
    sim.approve("pay")
    assert "all is paid" in str(sim.state("r")) and "confidential" not in str(sim.state("r"))

    sim.advance("1h")
    assert (sim.result("r"), sim.calls, len(scene.requests), live) == ("all is paid", ["pay"], 2, [True])
    assert [(chunk.run, chunk.text) for chunk in chunks if chunk.text] == [("r", "all "), ("r", "is "), ("r", "paid")]


@pytest.mark.parametrize("fault", ["cut", "half", {"code": "server_error", "message": "overloaded"}], ids=str)
def test_no_tool_acts_on_a_broken_stream_and_the_handler_sees_the_restart(scene, kind, fault):
    chunks = []
    sim = scene.run(kind(scene.app, on_stream=chunks.append).ask, (PAY, fault), ("lost", fault), PAY, concurrent=True)
    assert sim.calls == []

    sim.advance("1m")
    first, second = chunks[0].request, chunks[-1].request
    assert attempts(chunks) == [[first, ""], [first, "lost"], [first, ""], [second, "paid 1"]] and first != second
    assert (sim.result("r"), sim.calls) == ("paid 1", ["pay"])


TOO_LONG = {"code": "context_length_exceeded", "message": "too long"}


@pytest.mark.parametrize(
    ("reply", "codes"),
    [
        ((PAY, "length"), ["model_incomplete", None]),
        ((400, TOO_LONG), ["model_refused", TOO_LONG["code"]]),
        ((PAY, TOO_LONG), ["model_refused", TOO_LONG["code"]]),
    ],
)
def test_a_failure_reaches_the_reader(scene, kind, reply, codes):
    async def body(ctx):
        try:
            await agent.ask(ctx)
        except Failure as failure:
            return [failure.code, (failure.data or {}).get("code"), await agent.ask(ctx)]

    agent = kind(scene.app)
    sim = scene.run(body, reply, "again")
    assert (sim.result("r"), sim.calls) == ([*codes, "again"], [])


def test_an_uncertain_call_stops_a_stream(scene, kind):
    sim = scene.run(kind(scene.app).ask, PAY, PAY, unattended=True, pay=lambda euros: 1 / 0)
    assert (sim.error("r"), len(scene.requests)) == ("the outcome of call pay is unknown", 1)


@pytest.mark.parametrize("reply", [PAY, 503])
@pytest.mark.parametrize("cancel", [False, True])
def test_a_timeout_or_a_cancellation_ends_a_stream(scene, kind, reply, cancel):
    async def body(ctx):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(agent.ask(ctx), 60)
        await ctx.sleep("1h")
        return "late"

    agent = kind(scene.app, approve=["pay"])
    sim = scene.run(body, *[reply] * 20, concurrent=True)
    sim.cancel("r", "enough") if cancel else sim.advance("1m")
    with pytest.raises(ValueError, match="no call of pay"):
        sim.approve("pay")

    requests = len(scene.requests)
    sim.advance("1h")
    assert "enough" in sim.error("r") if cancel else sim.result("r") == "late"
    assert len(scene.requests) == requests


def test_a_timeout_waits_for_a_started_call(scene, kind):
    agent = kind(scene.app)
    sim = scene.run(lambda ctx: asyncio.wait_for(agent.ask(ctx), 60), PAY, pay=lambda euros: 1 / 0)
    sim.advance("1h")
    sim.resolve("pay", "paid")
    assert "timed out" in sim.error("r") and len(scene.requests) == 1


@pytest.mark.parametrize("waits_for", ["approval", "started call", "retry"])
def test_a_failure_in_another_branch_ends_a_stream(scene, kind, waits_for):
    async def check(ctx):
        await ctx.receive("declined")
        raise Failure("declined")

    async def body(ctx):
        with contextlib.suppress(Failure):
            await ctx.gather(agent.ask(ctx), check(ctx))
        await ctx.receive("never")

    def lose(euros):
        raise ConnectionResetError

    agent = kind(scene.app, approve=["pay"] if waits_for == "approval" else [])
    sim = scene.run(body, 503 if waits_for == "retry" else PAY, PAY, pay=lose)
    sim.send("support", "r", "declined")
    if waits_for == "started call":
        sim.resolve("pay", "paid 1")
    sim.advance("1h")
    assert (sim.state("r")["waiting"], sim.awaiting_approval, len(scene.requests)) == (["receive never"], [], 1)


@pytest.mark.parametrize("concurrent", [False, True])
def test_streams_in_the_branches_of_a_gather(scene, kind, concurrent):
    async def later(ctx):
        await ctx.sleep(0.001)
        assert not _guard.strict.get(), "the other branch's context variables have leaked"
        return await agent.ask(ctx)

    agent = kind(scene.app, approve=["pay"])
    sim = scene.run(lambda ctx: ctx.gather(agent.ask(ctx), later(ctx)), PAY, PAY, concurrent=concurrent)
    sim.advance("1s")
    sim.approve("pay")
    sim.approve("pay")
    assert list(sim.result("r")) == ["paid 1"] * 2


@pytest.mark.parametrize("hangs", [False, True])
def test_a_failing_handler_does_not_repeat_the_request(scene, monkeypatch, capsys, hangs):
    chunks = []

    async def on_stream(chunk):
        chunks.append(chunk)
        if hangs:
            await asyncio.Event().wait()
        raise ConnectionError

    monkeypatch.setattr(_streams, "HANDLER_SECONDS", 0.05)
    sim = scene.run(RunStream(scene.app, on_stream=on_stream).ask, "one two")
    assert (sim.result("r"), len(chunks), len(scene.requests)) == ("one two", 1, 1)
    assert "a stream handler failed" in capsys.readouterr().err


@pytest.mark.parametrize("concurrent", [False, True])
def test_the_event_stream_handler_of_pydantic_ai_gets_each_event_once(scene, concurrent):
    kinds = []

    async def handler(ctx, events):
        kinds.extend([event.event_kind async for event in events])

    async def body(ctx):
        return (await agent.run("hello", event_stream_handler=handler)).output

    agent = RunStream(scene.app).agent
    assert scene.run(body, PAY, concurrent=concurrent).result("r") == "paid 1"

    durable_kinds, kinds[:], scene.replies = kinds.copy(), [], [PAY]
    asyncio.run(pydantic_ai.Agent(RunStream.model, tools=[pay]).run("hello", event_stream_handler=handler))
    assert durable_kinds == kinds and "part_delta" in kinds


class City(BaseModel):
    name: str


@pytest.mark.parametrize(
    ("output", "reply"),
    [(City, {"final_result": {"name": "Oslo"}}), (pydantic_ai.PromptedOutput(City), '{"name": "Oslo"}')],
)
def test_structured_output_and_its_messages_replay(scene, output, reply, monkeypatch):
    async def body(ctx):
        async with agent.run_stream("hello") as result:
            async for city in result.stream_output():
                ctx.publish("cities", city.name)
                await ctx.sleep(1)
            await ctx.call("save", {"messages": result.all_messages_json().decode()})
        await ctx.call("save", {"messages": result.all_messages_json().decode()})
        return city.name

    monkeypatch.setattr(pydantic_ai._utils, "time", SimpleNamespace(monotonic=itertools.count().__next__))  # a slow CPU
    agent = durable(scene.app, pydantic_ai.Agent(FallbackModel(*[RunStream.model] * 2), output_type=output))
    sim = scene.run(body, 503, reply, save=lambda arguments: None)
    sim.advance("1m")
    assert sim.result("r") == "Oslo"


@pytest.mark.parametrize(("mode", "requests"), [("immediate", 1), ("after_turn", 1), (None, 2)])
def test_leaving_the_events_of_openai_early(scene, mode, requests):
    async def body(ctx):
        result = agents.Runner.run_streamed(agent, "hello")
        async for event in result.stream_events():
            if getattr(event, "name", "") == "tool_output":
                await ctx.sleep(1)
                mode and result.cancel(mode)
                break
        await ctx.sleep("1h")
        return "left"

    agent = Responses(scene.app).agent
    sim = scene.run(body, PAY)
    sim.advance("2h")
    gc.collect()
    assert (sim.result("r"), len(scene.requests)) == ("left", requests)


def test_a_discarded_replay_leaves_no_stream_to_the_garbage_collector(scene):
    async def body(ctx):
        async with agent.run_stream("hello"):
            await ctx.sleep("1h")

    agent = RunStream(scene.app).agent
    gc.collect()
    gc.disable()
    try:
        scene.run(body).advance("1h")
        suspended = [
            item.__qualname__ for item in gc.get_objects() if type(item) is AsyncGeneratorType and item.ag_suspended
        ]
    finally:
        gc.enable()
    assert [name for name in suspended if name.startswith("_Continuation")] == []


def test_a_ui_adapter_of_pydantic_ai(scene):
    async def body(ctx):
        message = {"id": "1", "role": "user", "parts": [{"type": "text", "text": "hello"}]}
        request = VercelAIAdapter.build_run_input(
            json.dumps({"trigger": "submit-message", "id": "1", "messages": [message]})
        )
        return [
            event.delta async for event in VercelAIAdapter(agent, request).run_stream() if event.type == "text-delta"
        ]

    agent = RunStream(scene.app).agent
    assert scene.run(body, PAY).result("r") == ["paid 1"]


def test_the_on_stream_of_an_agent_as_a_tool_must_be_declared(scene):
    def watch(event):
        pass

    outer, chunks = Responses(scene.app), []
    agent = agents.Agent("b", tools=[agents.Agent("c").as_tool("inner", "", on_stream=watch)])
    with pytest.raises(TypeError, match=r'replayed=\["watch"'):
        openai_agents.durable(scene.app, agent)

    outer.agent = openai_agents.durable(scene.app, agent, replayed=["watch"], on_stream=chunks.append)
    assert scene.run(outer.ask, {"inner": {"input": "hi"}}, "inside", "outside").result("r") == "outside"
    assert [text for _, text in attempts(chunks)] == ["", "inside", "outside"]
