"""The option files of the adapter for the OpenAI Agents SDK."""

import base64
import json
import sys
from pathlib import Path

import pytest
from agents import Agent, RunConfig, Runner, ToolOutputFileContent, ToolOutputImage, ToolOutputText, function_tool
from agents.mcp import MCPServerStdio
from agents.models.openai_provider import OpenAIProvider

from postrider import Files
from postrider.openai_agents import durable

DATA = b"%PDF" + bytes(3_000_000)
TEXT = base64.b64encode(DATA).decode()
PDF, PNG = f"data:application/pdf;base64,{TEXT}", f"data:image/png;base64,{TEXT}"


def ask(agent, *parts, is_streamed=False, uses_responses=True):
    async def body(ctx):
        input = [{"role": "user", "content": [*parts]}] if parts else "hello"
        config = RunConfig(model_provider=OpenAIProvider(use_responses=uses_responses))
        if not is_streamed:
            return (await Runner.run(agent, input, run_config=config)).to_input_list()

        result = Runner.run_streamed(agent, input, run_config=config)
        async for _ in result.stream_events():
            pass
        return result.to_input_list()

    return body


@pytest.mark.parametrize("is_streamed", [False, True])
@pytest.mark.parametrize("uses_responses", [False, True])
def test_only_a_request_has_the_data_of_a_prompt(scene, tmp_path, is_streamed, uses_responses):
    files = Files(tmp_path)
    pdf, png = files.save(DATA, "a.pdf"), files.save(DATA, "a.png")
    parts = [
        {"type": "input_text", "text": pdf},
        {"type": "input_file", "file_url": pdf},
        {"type": "input_image", "image_url": png, "detail": "auto"},
    ]
    agent = durable(scene.app, Agent("a"), files=files)
    sim = scene.run(ask(agent, *parts, is_streamed=is_streamed, uses_responses=uses_responses), "ok")

    sent = json.dumps(scene.requests)
    assert [sent.count(text) for text in (PDF, PNG, pdf, png, '"file.pdf"')] == [1, 1, 1, 0, 1]
    assert sim.result("r")[0]["content"] == parts


def bare() -> ToolOutputFileContent:
    return ToolOutputFileContent(file_data=TEXT, filename="a.pdf")


def several() -> list[ToolOutputText | ToolOutputImage]:
    return [ToolOutputText(text="a chart"), ToolOutputImage(image_url=PNG)]


def plain():
    return {"type": "file", "file_data": PDF}


@pytest.mark.parametrize(("function", "url"), [(bare, PDF), (several, PNG), (plain, PDF)], ids=["bare", "list", "dict"])
def test_a_tools_file_becomes_a_reference(scene, tmp_path, function, url):
    agent = durable(scene.app, Agent("a", tools=[function_tool(function)]), files=Files(tmp_path))
    sim = scene.run(ask(agent), {function.__name__: {}}, "ok")
    assert (json.dumps(scene.requests[1]).count(url), len(json.dumps(sim.result("r"))) < 2000) == (1, True)


def test_an_mcp_tools_image_becomes_a_reference(scene, tmp_path):
    command = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_server.py")), str(tmp_path)]}
    server = MCPServerStdio(command, name="bank", client_session_timeout_seconds=60)
    agent = durable(scene.app, Agent("a", mcp_servers=[server]), files=Files(tmp_path / "files"))
    sim = scene.run(ask(agent), {"look": {"order": "image"}}, "ok")
    assert scene.requests[1]["input"][-1]["output"][0]["image_url"] == "data:image/png;base64,//4="
    assert "postrider-file:" in json.dumps(sim.result("r"))


@pytest.mark.parametrize(("has_option", "error"), [(False, "no option files"), (True, "has no file")])
def test_a_file_that_cannot_be_read(scene, tmp_path, has_option, error):
    agent = durable(scene.app, Agent("a"), files=Files(tmp_path) if has_option else None)
    sim = scene.run(ask(agent, {"type": "input_file", "file_url": f"postrider-file:{'0' * 64}.pdf"}))
    assert (error in sim.error("r"), scene.requests) == (True, [])
