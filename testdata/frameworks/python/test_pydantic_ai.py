import importlib

import pytest
from pydantic_ai import Agent, BinaryContent, FunctionToolset, ModelRetry, RunContext, ToolReturn
from pydantic_ai.capabilities import Hooks, WebSearch
from pydantic_ai.exceptions import FallbackExceptionGroup
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.toolsets import ExternalToolset

from postrider import Paused
from postrider._adapters.pydantic_ai import version as pydantic_version
from postrider.pydantic_ai import durable

MODEL = "openai-chat:test"
PAY = {"pay": {"euros": 1}}


def pay(euros: int) -> str:
    return f"paid {euros}"


def ask(agent, **arguments):
    async def body(ctx):
        return (await agent.run("hello", **arguments)).output

    return body


def test_model_retry_and_rich_results(scene):
    agent, prompts = Agent(MODEL), []

    @agent.system_prompt
    def prompt() -> str:
        prompts.append("be brief")
        return "be brief"

    @agent.tool
    def photo(ctx: RunContext) -> ToolReturn:
        if ctx.retry == 0:
            raise ModelRetry("too dark")
        return ToolReturn("taken", content=[BinaryContent(b"\xff\xfe", media_type="image/png")])

    @agent.output_validator
    def check(output: str) -> str:
        if output == "bad":
            raise ModelRetry("again")
        return output

    sim = scene.run(ask(durable(scene.app, agent)), {"photo": {}}, {"photo": {}}, "bad", "good")
    assert (sim.result("r"), prompts) == ("good", ["be brief"])
    assert all(text in str(scene.requests[-1]) for text in ("be brief", "too dark", "image/png;base64,//4="))


def test_a_toolset_and_another_model_for_one_run(scene):
    agent = durable(scene.app, Agent(toolsets=[FunctionToolset([pay], requires_approval=True).prefixed("bank")]))
    sim = scene.run(ask(agent, model=FallbackModel(MODEL, "openai-chat:other")), 503, 503, {"bank_pay": {"euros": 1}})
    sim.advance("1m")
    sim.approve("pay")
    assert sim.result("r") == "paid 1"
    assert [request["model"] for request in scene.requests] == ["test", "other", "test", "test"]


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"toolsets": [ExternalToolset([])]}, "toolset ExternalToolset"),
        ({"toolsets": [FunctionToolset([pay]).approval_required()]}, "name its tools in approve"),
        ({"capabilities": [WebSearch()]}, "WebSearch"),
        ({"capabilities": [Hooks()]}, r'replayed=\["Hooks"'),
    ],
)
def test_refusals_at_start_up_and_in_a_run(scene, arguments, error):
    with pytest.raises(TypeError, match=error):
        durable(scene.app, Agent(MODEL, **arguments))
    with pytest.raises(Paused, match=error):
        scene.run(ask(durable(scene.app, Agent(MODEL)), **arguments))


@pytest.mark.parametrize(
    ("arguments", "reply", "error"),
    [
        ({"toolsets": [FunctionToolset([lambda: 1])]}, PAY, "undeclared tool <lambda>"),
        ({"output_type": pay}, {"final_result": {"euros": 1}}, "output function pay"),
        ({"capabilities": [Hooks(before_tool_execute=lambda ctx, **_: {"euros": 0})]}, PAY, "arguments of pay"),
    ],
)
def test_refusals_in_a_run(scene, arguments, reply, error):
    with pytest.raises(Paused, match=error):
        scene.run(ask(durable(scene.app, Agent(MODEL, tools=[pay]), replayed=["Hooks"]), **arguments), reply)


def test_a_hook_cannot_show_an_uncertain_call_to_the_model(scene):
    hooks = Hooks(tool_execute_error=lambda ctx, **_: "try again")
    agent = durable(scene.app, Agent(MODEL, tools=[pay], capabilities=[hooks]), replayed=["Hooks"])
    sim = scene.run(ask(agent), PAY, PAY, unattended=True, pay=lambda euros: 1 / 0)
    assert (sim.error("r"), len(scene.requests)) == ("the outcome of call pay is unknown", 1)


def test_a_tool_that_is_added_later_is_refused(scene):
    agent = durable(scene.app, original := Agent(MODEL))
    original.tool_plain(pay)
    with pytest.raises(Paused, match="undeclared tool pay"):
        scene.run(ask(agent))


def test_the_usage_of_an_inner_agent_counts(scene):
    async def delegate(ctx: RunContext) -> str:
        return (await Agent(MODEL).run("joke", usage=ctx.usage)).output

    async def body(ctx):
        return (await agent.run("hello")).usage.requests

    agent = durable(scene.app, Agent(MODEL, tools=[delegate]))
    assert scene.run(body, {"delegate": {}}).result("r") == 3


def test_a_tool_cannot_read_the_messages(scene):
    def count(ctx: RunContext) -> str:
        with pytest.raises(TypeError, match="replayed"):
            len(ctx.messages)
        return "refused"

    assert scene.run(ask(durable(scene.app, Agent(MODEL, tools=[count]))), {"count": {}}).result("r") == "refused"


def test_the_error_of_a_model_with_fallbacks_keeps_its_class(scene):
    async def body(ctx):
        with pytest.raises(FallbackExceptionGroup) as caught:
            await agent.run("hello")
        assert [error.status_code for error in caught.value.exceptions] == [400, 404]
        ctx.publish("caught", "")
        raise caught.value

    agent = durable(scene.app, Agent(FallbackModel(MODEL, MODEL)))
    sim = scene.run(body, 400, 404)
    assert "HTTP 400" in sim.error("r") and sim.messages


def test_the_original_agent_points_to_the_durable_one(scene):
    durable(scene.app, original := Agent(MODEL))
    with pytest.raises(Paused, match="agent that durable returned"):
        scene.run(ask(original))


def test_a_hook_can_show_the_exception_of_a_read_only_tool_to_the_model(scene):
    hooks = Hooks(tool_execute_error=lambda ctx, error, **_: f"no {error}" if isinstance(error, KeyError) else "")
    agent = durable(scene.app, Agent(MODEL, tools=[pay], capabilities=[hooks]), replayed=["Hooks"], read_only=["pay"])
    assert scene.run(ask(agent), PAY, pay=lambda euros: {}[euros]).result("r") == "no 1"


def test_only_versions_that_are_known_to_fail_are_refused(monkeypatch):
    for version in ("2.63.0", "2.100.0", "3.0.0b1"):
        monkeypatch.setattr("pydantic_ai.__version__", version)
        importlib.reload(pydantic_version)

    for version in ("1.99.0", "2.7.0", "2.62.1"):
        monkeypatch.setattr("pydantic_ai.__version__", version)
        with pytest.raises(ImportError, match=f"2.63 or later, not {version}"):
            importlib.reload(pydantic_version)
