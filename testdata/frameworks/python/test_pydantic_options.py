"""Files, spans, tokens and the limit on requests, with Pydantic AI."""

import base64
import json

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor, SpanExporter
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic_ai import Agent, BinaryContent, DocumentUrl, InstrumentationSettings, RequestUsage, ToolReturn
from pydantic_ai.capabilities import Instrumentation
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.instrumented import InstrumentedModel
from test_pydantic_approvals import by_run, by_run_stream

from postrider import Failure, Files, Paused
from postrider._adapters import tracing as _tracing
from postrider.pydantic_ai import durable

MODEL = "openai-chat:test"
PDF = b"%PDF" + bytes(range(256)) * 12_000
METHODS = pytest.mark.parametrize("method", [by_run, by_run_stream])


def ask(agent, prompt="hello", method=by_run):
    async def body(ctx):
        try:
            return (await method(agent, prompt))[0]
        except Failure as failure:
            return failure.code

    return body


def look() -> str:
    return "in stock"


def counted_model(messages, info):
    part = ToolCallPart("look", {}, "call_1") if len(messages) == 1 else TextPart("yes")
    return ModelResponse([part], usage=RequestUsage(input_tokens=100, output_tokens=7))


@METHODS
def test_only_the_request_has_an_attachment(scene, tmp_path, method):
    files = Files(tmp_path)
    reference = files.save(PDF, "Report.PDF")
    agent = durable(scene.app, Agent(MODEL, tools=[look]), files=files)

    sim = scene.run(ask(agent, [reference, DocumentUrl(reference)], method), {"look": {}}, "read")
    assert sim.result("r") == "read" and len(json.dumps(sim.state("r"))) < 10_000
    for request in scene.requests:
        text, file = request["messages"][0]["content"]
        assert text["text"] == reference
        assert file["file"]["file_data"] == f"data:application/pdf;base64,{base64.b64encode(PDF).decode()}"


@pytest.mark.parametrize(
    "wrap", [lambda file: file, lambda file: ["the scan", file], lambda file: ToolReturn("scanned", content=[file])]
)
def test_a_tool_can_return_a_large_file(scene, tmp_path, wrap):
    def scan():
        return wrap(BinaryContent(PDF, media_type="application/pdf"))

    sim = scene.run(ask(durable(scene.app, Agent(MODEL, tools=[scan]), files=Files(tmp_path))), {"scan": {}}, "read")
    assert sim.result("r") == "read" and len(json.dumps(sim.state("r"))) < 10_000
    assert base64.b64encode(PDF).decode() in str(scene.requests[1])


@pytest.mark.parametrize("reference", [f"postrider-file:{'0' * 64}.pdf", "postrider-file:../secret.pdf"])
@pytest.mark.parametrize("with_option", [True, False])
def test_a_missing_file_is_a_failure(scene, tmp_path, reference, with_option):
    (tmp_path / "secret.pdf").write_bytes(PDF)
    agent = durable(scene.app, Agent(MODEL), files=Files(tmp_path / "files") if with_option else None)
    assert (scene.run(ask(agent, [DocumentUrl(reference)])).result("r"), scene.requests) == ("file_missing", [])


@pytest.fixture
def traces():
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    exporter.provider, exporter.settings = provider, InstrumentationSettings(tracer_provider=provider)
    _tracing.warn.cache_clear()
    yield exporter
    Agent.instrument_all(False)


@pytest.mark.parametrize("concurrent", [False, True])
@pytest.mark.parametrize("setup", ["all", "capability", "model"])
def test_each_request_and_call_is_one_span(scene, traces, setup, concurrent):
    model = FunctionModel(counted_model)
    Agent.instrument_all(setup == "all" and traces.settings)
    capabilities = [Instrumentation(traces.settings)] if setup == "capability" else []
    model = InstrumentedModel(model, traces.settings) if setup == "model" else model
    agent = durable(scene.app, Agent(model, tools=[look], capabilities=capabilities), approve=["look"], tracing=True)

    async def body(ctx):
        await agent.run("hello")
        await ctx.sleep("1h")

    sim = scene.run(body, concurrent=concurrent)
    sim.advance("1m")
    sim.approve("look")
    sim.advance("1h")

    root, first, call, second = spans = traces.get_finished_spans()
    assert (sim.status("r"), root.name, call.name) == ("done", "workflow support", "execute_tool look")
    assert {(span.context.trace_id, span.parent.span_id) for span in spans[1:]} == {
        (root.context.trace_id, root.context.span_id)
    }
    assert [span.attributes["gen_ai.usage.input_tokens"] for span in (first, second)] == [100, 100]
    assert (call.attributes["gen_ai.tool.call.result"], call.end_time - call.start_time) == ("in stock", 60e9)


@METHODS
def test_spans_have_no_files_and_follow_the_setting_for_content(scene, traces, tmp_path, method):
    Agent.instrument_all(InstrumentationSettings(tracer_provider=traces.provider, include_content=False))
    files = Files(tmp_path)
    agent = durable(scene.app, Agent(MODEL, tools=[look]), tracing=True, files=files)

    scene.run(ask(agent, ["a secret", DocumentUrl(files.save(PDF, "a.pdf"))], method), {"look": {}}, "yes")
    text = "".join(span.to_json() for span in traces.get_finished_spans())
    assert len(traces.get_finished_spans()) == 4 and len(text) < 50_000
    assert "a secret" not in text and "in stock" not in text


@pytest.mark.parametrize("setup", ["all", "model"])
def test_an_agent_without_the_option_has_no_spans_and_warns(scene, traces, capfd, setup):
    Agent.instrument_all(setup == "all" and traces.settings)
    agent = durable(scene.app, Agent(InstrumentedModel(MODEL, traces.settings) if setup == "model" else MODEL))
    assert (scene.run(ask(agent)).result("r"), traces.get_finished_spans()) == ("hello", ())
    assert capfd.readouterr().err.count("only if durable gets tracing=True") == 1


def test_an_exporter_cannot_fail_a_run(scene, traces):
    class Broken(SpanExporter):
        def export(self, spans):
            import socket

            socket.getaddrinfo("127.0.0.1", 0)  # which pauses a run if the workflow's own code does it
            raise ConnectionError

    traces.provider.add_span_processor(SimpleSpanProcessor(Broken()))
    Agent.instrument_all(traces.settings)
    agent = durable(scene.app, Agent(MODEL, tools=[look]), tracing=True)
    assert scene.run(ask(agent), {"look": {}}).result("r") == "in stock"


def test_a_run_continues_when_tracing_is_turned_on(scene, traces):
    Agent.instrument_all(traces.settings)
    agent = durable(scene.app, Agent(MODEL, tools=[look]), approve=["look"])
    sim = scene.run(ask(agent), {"look": {}})

    agent._options.tracing = True
    sim.approve("look")
    assert sim.result("r") == "in stock"
    assert [span.name for span in traces.get_finished_spans()] == ["workflow support", "execute_tool look", "chat test"]


@pytest.mark.parametrize("concurrent", [False, True])
def test_the_state_has_the_tokens_of_the_whole_run(scene, concurrent):
    agent = durable(scene.app, Agent(FunctionModel(counted_model), tools=[look]))

    @scene.app.workflow(concurrent=concurrent, unattended=True)
    async def support(ctx, prompt: str):
        await agent.run(prompt)
        await ctx.sleep("1h")
        if prompt == "hello":
            ctx.restart("again")
        raise KeyError("a bug, which aborts the run")

    sim = scene.start(scene.app)
    assert sim.state("r")["usage"] == {"turns": 2, "input_tokens": 200, "output_tokens": 14}
    sim.advance("3h")
    assert (sim.status("r"), sim.state("r")["usage"]) == (
        "failed",
        {"turns": 4, "input_tokens": 400, "output_tokens": 28},
    )


def test_the_limit_needs_a_concurrent_workflow(scene):
    with pytest.raises(Paused, match="concurrent=True"):
        scene.run(ask(durable(scene.app, Agent(MODEL), model_concurrency=2)))
