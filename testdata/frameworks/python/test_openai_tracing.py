"""The spans and the tokens of the OpenAI Agents SDK."""

import agents
import conftest
import pytest
from agents import Agent, RunConfig, Runner, function_tool
from agents.models.openai_provider import OpenAIProvider
from agents.tracing import processors, setup
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from postrider._adapters import tracing as _tracing
from postrider.openai_agents import durable

PAY = {"pay": {"euros": 1}}


@function_tool(needs_approval=True)
def pay(euros: int) -> str:
    return f"paid {euros}"


class Collector(agents.TracingProcessor):
    def __init__(self):
        self.traces, self.spans = [], []

    def on_trace_end(self, trace):
        self.traces.append(trace)

    def on_span_end(self, span):
        self.spans.append(span)

    on_trace_start = on_span_start = shutdown = force_flush = lambda *args: None


@pytest.fixture(autouse=True)
def with_tokens(monkeypatch):
    usages = {
        "chat_completion": {"prompt_tokens": 7, "completion_tokens": 3, "total_tokens": 10},
        "response": {
            "input_tokens": 7,
            "input_tokens_details": {"cached_tokens": 0},
            "output_tokens": 3,
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": 10,
        },
    }
    for name, usage in usages.items():
        make = getattr(conftest, name)
        monkeypatch.setattr(conftest, name, lambda *args, make=make, usage=usage: {**make(*args), "usage": usage})


@pytest.fixture(autouse=True)
def openai_exporter(monkeypatch):
    """Starts with the library's default setup, whose exporter points at the local server and must get nothing."""
    exported = []
    exporter = processors.BackendSpanExporter(endpoint=f"http://127.0.0.1:{conftest.server.server_port}/traces")
    monkeypatch.setattr(exporter, "export", exported.extend)
    monkeypatch.setattr(processors, "_global_exporter", exporter)
    monkeypatch.setattr(processors, "_global_processor", None)
    monkeypatch.setattr(setup, "GLOBAL_TRACE_PROVIDER", None)
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", None)
    monkeypatch.delenv("OPENAI_AGENTS_DISABLE_TRACING")
    _tracing.warn.cache_clear()

    yield
    processors.default_processor().shutdown()
    assert exported == []


@pytest.fixture
def collector():
    agents.add_trace_processor(collector := Collector())
    return collector


@pytest.fixture
def otel(monkeypatch, openai_exporter):
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    return exporter


def pay_after_an_hour(scene, is_streamed=False, uses_responses=True, tracing=True, concurrent=False, **config):
    async def body(ctx):
        run_config = RunConfig(model_provider=OpenAIProvider(use_responses=uses_responses), **config)
        if is_streamed:
            async for _ in Runner.run_streamed(agent, "hello", run_config=run_config).stream_events():
                pass
        else:
            await Runner.run(agent, "hello", run_config=run_config)
        await ctx.sleep(1)

    agent = durable(scene.app, Agent("a", model="test", tools=[pay]), tracing=tracing)
    sim = scene.run(body, PAY, concurrent=concurrent)
    sim.advance("1h")
    sim.approve("pay")
    sim.deploy(scene.app)
    sim.advance(1)
    assert sim.status("r") == "done"
    return sim


each_api = pytest.mark.parametrize("uses_responses", [False, True])
each_runner = pytest.mark.parametrize("is_streamed", [False, True])


@each_api
@each_runner
def test_the_tokens_of_a_run(scene, is_streamed, uses_responses):
    sim = pay_after_an_hour(scene, is_streamed, uses_responses, tracing=False)
    assert sim.state("r")["usage"] == {"turns": 2, "input_tokens": 14, "output_tokens": 6}


@each_api
@each_runner
def test_the_apps_processor_gets_each_span_once(scene, collector, is_streamed, uses_responses):
    pay_after_an_hour(scene, is_streamed, uses_responses, concurrent=is_streamed)
    first, call, second = (span.span_data for span in collector.spans)
    assert [first.type, second.type] == ["response" if uses_responses else "generation"] * 2
    assert [(data.usage["input_tokens"], data.usage["output_tokens"]) for data in (first, second)] == [(7, 3)] * 2
    assert (call.name, call.input, call.output) == ("pay", '{"euros":1}', "paid 1")
    assert [*{span.trace_id for span in collector.spans}] == [trace.trace_id for trace in collector.traces]


@each_api
@each_runner
def test_opentelemetry_gets_each_span_once(scene, otel, is_streamed, uses_responses):
    pay_after_an_hour(scene, is_streamed, uses_responses, concurrent=is_streamed)
    root, first, call, second = spans = otel.get_finished_spans()
    assert [span.name for span in spans] == ["workflow support", "chat test", "execute_tool pay", "chat test"]
    assert {span.parent.span_id for span in (first, call, second)} == {root.context.span_id}
    assert [second.attributes[f"gen_ai.usage.{kind}_tokens"] for kind in ("input", "output")] == [7, 3]
    assert call.end_time - call.start_time == 3600 * 10**9


@pytest.mark.parametrize("exporter", ["collector", "otel"])
def test_spans_without_sensitive_data(scene, request, exporter):
    exporter = request.getfixturevalue(exporter)
    pay_after_an_hour(scene, uses_responses=False, trace_include_sensitive_data=False)
    spans = getattr(exporter, "spans", None) or exporter.get_finished_spans()
    text = str([span.export() if hasattr(span, "export") else span.to_json() for span in spans])
    assert ("pay" in text, "hello" in text, "paid" in text, "euros" in text) == (True, False, False, False)


@pytest.mark.parametrize("options", [{"tracing": False}, {"tracing_disabled": True}])
def test_no_spans_without_the_option(scene, collector, otel, options, capfd):
    pay_after_an_hour(scene, **options)
    assert (collector.traces, collector.spans, otel.get_finished_spans()) == ([], [], ())
    assert capfd.readouterr().err.count("only if durable gets tracing=True") == ("tracing" in options)


def test_no_spans_of_a_plain_agent_in_a_tool(scene, collector):
    @function_tool
    async def consult() -> str:
        return (await Runner.run(Agent("plain"), "question")).final_output

    async def body(ctx):
        await Runner.run(agent, "hello")

    agent = durable(scene.app, Agent("a", tools=[consult]), tracing=True)
    sim = scene.run(body, {"consult": {}})
    assert [span.span_data.type for span in collector.spans] == ["response", "function", "response"]
    assert sim.status("r") == "done"


def test_a_warning_if_only_openais_exporter_is_there(scene, capfd):
    pay_after_an_hour(scene)
    assert capfd.readouterr().err.count("has configured no exporter") == 1
