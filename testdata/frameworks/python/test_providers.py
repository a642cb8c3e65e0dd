"""The real providers of both Python frameworks, against the mock of their protocols that the JavaScript tests use."""

import atexit
import functools
import http.client
import json
import subprocess
from pathlib import Path

import agents
import openai
import pydantic_ai
import pytest
from google.genai.types import HttpRetryOptions
from pydantic_ai.models.anthropic import AnthropicModel
from pydantic_ai.models.google import GoogleModel
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.providers.anthropic import AnthropicProvider
from pydantic_ai.providers.google import GoogleProvider
from pydantic_ai.providers.openai import OpenAIProvider

from postrider import App, Failure, Sim, openai_agents
from postrider.pydantic_ai import durable

SERVER = ["node", Path(__file__).parents[1] / "javascript/provider_server.mjs"]

server = subprocess.Popen(SERVER, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
atexit.register(server.communicate)
MOCK = json.loads(server.stdout.readline())
CONNECTION = {"base_url": MOCK["url"], "api_key": "secret"}


def control(method, path, body=None):
    connection = http.client.HTTPConnection(MOCK["url"].removeprefix("http://"))
    try:
        connection.request(method, path, body and json.dumps(body))
        return connection.getresponse().read()
    finally:
        connection.close()


def requests():
    return int(control("GET", "/requests"))


def pay(euros: int = 0) -> None:
    assert euros == 5


@functools.cache
def pydantic_model(protocol):
    if protocol == "anthropic":
        return AnthropicModel(
            "claude-sonnet-4-6", provider=AnthropicProvider(**CONNECTION), settings={"max_tokens": 99}
        )
    if protocol == "google":
        provider = GoogleProvider(**CONNECTION, retry_options=HttpRetryOptions(initial_delay=0.01, jitter=0.01))
        return GoogleModel("gemini-3.1-pro-preview", provider=provider)
    kind = OpenAIChatModel if protocol == "chat" else OpenAIResponsesModel
    return kind("gpt-5.4", provider=OpenAIProvider(**CONNECTION))


@functools.cache
def openai_model(protocol):
    kind = agents.OpenAIChatCompletionsModel if protocol == "chat" else agents.OpenAIResponsesModel
    return kind("gpt-5.4", openai.AsyncOpenAI(**CONNECTION))


def with_pydantic(app, protocol, streamed, settings=None):
    agent = durable(app, pydantic_ai.Agent(pydantic_model(protocol), tools=[pay], model_settings=settings))

    async def ask():
        if not streamed:
            result = await agent.run("hello")
            return result.output, result.usage
        async with agent.run_stream_events("hello") as events:
            result = [event async for event in events][-1].result
        return result.output, result.usage

    return ask


def with_openai(app, protocol, streamed):
    settings = agents.ModelSettings(include_usage=True)
    original = agents.Agent(
        "a", model=openai_model(protocol), model_settings=settings, tools=[agents.function_tool(pay)]
    )
    agent = openai_agents.durable(app, original)

    async def ask():
        if streamed:
            result = agents.Runner.run_streamed(agent, "hello")
            async for _ in result.stream_events():
                pass
        else:
            result = await agents.Runner.run(agent, "hello")
        return result.final_output, result.context_wrapper.usage

    return ask


def start(framework, protocol, streamed, replies, **options):
    app = App()
    ask = framework(app, protocol, streamed, **options)

    @app.workflow
    async def support(ctx):
        try:
            text, usage = await ask()
        except Failure as failure:
            return {"code": failure.code, "reserved": [key for key in failure.data or () if "/" in key]}
        return {"result": text, "tokens": [usage.input_tokens, usage.output_tokens]}

    control("PUT", "/replies", replies)
    sim = Sim(app)
    sim.send("support", "r", "start")
    return sim


MODES = [
    (framework, protocol, streamed)
    for framework, protocols in [(with_pydantic, MOCK["protocols"]), (with_openai, ["chat", "responses"])]
    for protocol in protocols
    for streamed in (False, True)
]


def each(select):
    """Parametrizes a test with each mode, and with each value that select returns for it by name."""
    found = {}
    for mode in MODES:
        framework, protocol, streamed = mode
        for name, value in select(MOCK["protocols"][protocol], streamed).items():
            found[f"{framework.__name__}-{protocol}-{'streamed' if streamed else 'plain'}-{name}"] = (mode, value)
    return pytest.mark.parametrize(("mode", "case"), found.values(), ids=list(found))


@each(lambda protocol, streamed: protocol["streamed" if streamed else "plain"])
def test_only_a_whole_reply_counts(mode, case, capsys):
    sim = start(*mode, case["replies"])
    sim.advance("6h")

    got, calls = sim.result("r"), case.get("calls", [])
    assert (got.get("result"), got.get("code"), sim.calls) == (case.get("result"), case.get("code"), calls)
    assert case.get("logged", "") in capsys.readouterr().err
    if case.get("whole"):
        return

    assert requests() == len(case["replies"])
    if "code" in case:
        assert got["reserved"] == []
    else:
        assert got["tokens"] == [MOCK["usage"][kind] * (len(calls) + 1) for kind in ("input", "output")]


@each(lambda protocol, streamed: protocol["delays"])
def test_a_retry_waits_as_long_as_the_server_asks(mode, case):
    reply, seconds = case
    margin = 60 if "retryIn" in reply else 0.1  # a date is on the real clock
    sim = start(*mode, [reply, MOCK["answer"]])
    sim.advance(seconds - margin)
    assert requests() == 1

    sim.advance(margin + 2)
    assert sim.result("r")["result"] == MOCK["answer"]["text"]


@each(lambda protocol, streamed: {"seconds": protocol["delays"]["seconds"]})
def test_every_retry_waits_for_its_own_delay(mode, case):
    reply, seconds = case
    sim = start(*mode, [reply, reply, reply, MOCK["answer"]])
    sim.advance(3 * seconds - 0.1)
    assert requests() == 3

    sim.advance(15)
    assert sim.result("r")["result"] == MOCK["answer"]["text"]


@pytest.mark.parametrize("protocol", MOCK["protocols"])
def test_max_retries_of_pydantic_ai_hides_no_request(protocol):
    start(with_pydantic, protocol, False, [{"status": 503}] * 3, settings={"max_retries": 2})
    assert requests() == 1


def test_a_gateways_lasting_reason_limits_the_retries_without_a_stream():
    reply = {"text": "It costs", "reason": "error", "gatewayReason": "MALFORMED_FUNCTION_CALL"}
    sim = start(with_openai, "chat", False, [reply] * 5)
    sim.advance("6h")
    assert (sim.result("r")["code"], requests()) == ("model_unavailable", 4)


@each(lambda protocol, streamed: {"limit": protocol["plain"]["a call at the token limit"]["replies"][0]["reason"]})
@pytest.mark.parametrize("text", [None, "It costs"])
def test_the_token_limit_costs_one_request(mode, case, text):
    framework, protocol, _ = mode
    got = start(*mode, [{"text": text, "reason": case}] * 2).result("r")
    assert requests() == 1

    if framework is with_openai and (protocol == "responses" or not text):
        assert got["code"] == "model_incomplete"
    else:
        assert got.get("result", got.get("code")) == (text or "OutputTokenLimitExceeded")
