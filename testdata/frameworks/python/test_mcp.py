"""MCP servers in both Python adapters."""

import asyncio
import contextlib
import socket
import sys
import threading
from pathlib import Path

import agents
import pydantic_ai
import pytest
import uvicorn
from agents.mcp import MCPServerStdio, MCPServerStreamableHttp
from fastmcp.client.transports import StdioTransport
from mcp.server import MCPServer
from pydantic_ai.capabilities import MCP
from pydantic_ai.mcp import MCPToolset

from postrider import Failure, Paused, openai_agents
from postrider._adapters.mcp import Server
from postrider._adapters.mcp_connection import Connection
from postrider.pydantic_ai import durable

SERVER = str(Path(__file__).with_name("mcp_server.py"))
PAY = {"pay": {}}


class Bank:
    def __init__(self, app, home):
        self.app, self.home, self.args = app, home, [SERVER, str(home)]
        (home / "actions").touch()

    def actions(self, column=0):
        return [line.split()[column] for line in (self.home / "actions").read_text().splitlines()]


class Pydantic(Bank):
    def server(self, url=None, **settings):
        return MCPToolset(url or StdioTransport(sys.executable, self.args), id="bank", **settings)

    def ask(self, server=None, capabilities=(), **options):
        async def body(ctx):
            async with agent:
                return (await agent.run("hello", deps={"user": "u1"})).output

        toolsets = [] if capabilities else [server or self.server()]
        agent = durable(
            self.app, pydantic_ai.Agent("openai:test", toolsets=toolsets, capabilities=capabilities), **options
        )
        return body


class OpenAI(Bank):
    def server(self, url=None, **settings):
        settings.update(name="bank", max_retry_attempts=2, cache_tools_list=True, client_session_timeout_seconds=30)
        if url:
            return MCPServerStreamableHttp({"url": url}, **settings)
        return MCPServerStdio({"command": sys.executable, "args": self.args}, **settings)

    def ask(self, server=None, config=None, **options):
        async def body(ctx):
            return (await agents.Runner.run(agent, "hello", context={"user": "u1"})).final_output

        agent = agents.Agent("a", mcp_servers=[server or self.server()], mcp_config=config or {})
        agent = openai_agents.durable(self.app, agent, **options)
        return body


@pytest.fixture(params=[Pydantic, OpenAI])
def bank(request, scene, tmp_path):
    return request.param(scene.app, tmp_path)


@pytest.mark.parametrize("concurrent", [False, True])
def test_each_tool_is_a_call_on_one_connection(scene, bank, concurrent):
    replies = {"look": {"order": "image"}, **PAY}, {"refund": {}}
    sim = scene.run(bank.ask(approve=["bank.refund"]), *replies, concurrent=concurrent)
    assert bank.actions() == ["look", "pay"] and "image/png;base64,//4=" in str(scene.requests[1])

    sim.approve("bank.refund")
    assert "done: refund" in sim.result("r") and sim.calls == ["bank-tools", "bank.look", "bank.pay", "bank.refund"]
    assert len(set(bank.actions(1))) == 1


def test_a_user_can_approve_the_tools_of_a_server(scene, tmp_path):
    async def body(ctx):
        asked = await agent.run("hello")
        ctx.status(await ctx.run(bank.actions))
        results = asked.output.build_results(approve_all=True)
        return (await agent.run(message_history=asked.all_messages(), deferred_tool_results=results)).output

    bank = Pydantic(scene.app, tmp_path)
    toolset = bank.server().approval_required(lambda ctx, definition, args: definition.name == "pay")
    agent = pydantic_ai.Agent("openai:test", toolsets=[toolset], output_type=[str, pydantic_ai.DeferredToolRequests])
    agent = durable(scene.app, agent, user_approvals=True)

    sim = scene.run(body, {"look": {}}, PAY)
    assert (sim.progress("r"), bank.actions()) == (["look"], ["look", "pay"]) and "done: pay" in sim.result("r")


def test_all_tools_can_need_an_approval(scene, bank):
    sim = scene.run(bank.ask(approve=["bank.*"], read_only=["bank.look"]), PAY, {"look": {}})
    sim.reject("bank.pay")
    sim.reject("bank.look", "not today")
    assert "not today" in sim.result("r") and bank.actions() == []


@pytest.mark.parametrize("how", ["declined", "invalid"])
def test_the_model_gets_the_servers_error(scene, bank, how):
    assert how in scene.run(bank.ask(), {"pay": {"order": how}}).result("r")
    assert bank.actions() == ["pay"]


@pytest.mark.parametrize("how", ["crash", "hidden", "internal", "output", "output_code"])
def test_an_unknown_outcome_waits_for_an_operator(scene, bank, how):
    sim = scene.run(bank.ask(), {"pay": {"order": how}}, {"look": {}})
    assert (bank.actions(), len(scene.requests)) == (["pay"], 1)

    sim.resolve("bank.pay", {"receipt": 4711})
    assert "4711" in str(scene.requests[1]) and "done: look" in sim.result("r")


@pytest.mark.parametrize("how", ["crash", "hidden", "output"])
def test_a_read_only_tool_needs_no_operator(scene, bank, how):
    sim = scene.run(bank.ask(read_only=["bank.look"]), {"look": {"order": how}}, PAY)
    assert "done: pay" in sim.result("r") and bank.actions() == ["look", "pay"]


def test_a_run_waits_for_a_server_that_is_down(scene, bank):
    (down := bank.home / "down").touch()
    sim = scene.run(bank.ask(), 503, PAY)
    assert scene.requests == [] and "workflow.mcp_unavailable" in str(sim.events)

    down.unlink()
    sim.advance("1s")
    down.touch()  # between the listing and the call
    sim.advance("2s")
    assert "bank.pay" in sim.calls and bank.actions() == []

    down.unlink()
    sim.advance("1m")
    assert "done: pay" in sim.result("r") and bank.actions() == ["pay"]
    assert str(sim.state("r")).count("'digest'") == 1


def test_the_wait_for_a_server_ends(scene, bank):
    (bank.home / "down").touch()
    sim = scene.run(bank.ask(model_retries=1))
    sim.advance("1h")
    assert (sim.error("r"), len(sim.calls)) == ("the MCP server bank is unavailable", 2)


def test_no_approval_gets_lost(scene, bank):
    ask = bank.ask(server := bank.server(), approve=["bank.pai"])
    with pytest.raises(ValueError, match=r"starts with 'bank\.'"):
        bank.ask(server, approve=["pay"])
    with pytest.raises(TypeError, match="set approve where it is first declared"):
        bank.ask(server, approve=["bank.pay"])
    with pytest.raises(TypeError, match="a second MCP server named bank"):
        bank.ask()
    with pytest.raises(Paused, match=r"bank\.pai"):
        scene.run(ask, PAY)


def test_sim_takes_a_fake(scene, bank):
    sim = scene.run(bank.ask(), {"pay": {"order": "x"}}, **{"bank.pay": lambda order: f"faked {order}"})
    assert "faked x" in sim.result("r") and bank.actions() == []


def test_a_server_of_the_mcp_sdk_over_http(scene, bank):
    server = MCPServer("bank")

    @server.tool()
    def share(people: int) -> float:
        return 9 / people

    http = uvicorn.Server(
        uvicorn.Config(server.streamable_http_app(), log_level="critical", timeout_graceful_shutdown=1)
    )
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ask = bank.ask(bank.server(f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"))
        (thread := threading.Thread(target=http.run, args=[[listener]])).start()
        try:
            sim = scene.run(ask, {"share": {}}, {"share": {"people": 2}}, {"share": {"people": 0}}, unattended=True)
        finally:
            http.should_exit = True
            thread.join()
    assert "4.5" in str(scene.requests[2]) and sim.error("r") == "the outcome of call bank.share is unknown"


@pytest.mark.parametrize(
    ("policy", "config"),
    [("always", {}), ({"pay": "always"}, {}), (lambda *_: False, {}), (None, {"tool_needs_approval": True})],
)
def test_the_settings_of_openai(scene, tmp_path, policy, config):
    bank = OpenAI(scene.app, tmp_path)
    server = bank.server(
        require_approval=policy,
        tool_filter=lambda ctx, tool: tool.name == "pay",
        tool_meta_resolver=lambda ctx: ctx.run_context.context,
    )
    scene.run(bank.ask(server, config), PAY).approve("bank.pay")
    assert (bank.actions(2), len(scene.requests[1]["tools"])) == (["u1"], 1)


@pytest.mark.parametrize("capability", [False, True])
def test_the_settings_of_pydantic_ai(scene, tmp_path, capability):
    async def process(ctx, call, name, arguments):
        return await call(name, arguments, metadata=ctx.deps)

    bank = Pydantic(scene.app, tmp_path)
    server = bank.server(process_tool_call=process, include_instructions=True).prefixed("my")
    ask = bank.ask(server, [MCP(local=server)] if capability else [], approve=["bank.pay"])
    scene.run(ask, {"my_pay": {}}).approve("bank.pay")
    assert bank.actions(2) == ["u1"] and "be exact" in str(scene.requests[1])


def test_a_failed_check_does_not_close_a_connection_with_a_call_in_flight():
    closed, busy = [], []

    @contextlib.asynccontextmanager
    async def connect():
        yield (client := object())
        closed.append(client)

    async def list_tools(client):
        if client in busy:
            raise TimeoutError
        return {}

    async def main():
        connection = Connection("bank", connect, list_tools)
        async with connection.use() as (first, _):
            busy.append(first)
            with pytest.raises(Failure, match="unavailable"):
                await connection.use().__aenter__()
            assert closed == []

        async with connection.use() as (second, _):
            assert closed == [first] and second is not first

    asyncio.run(main())


def test_each_process_tells_the_node_a_listing_that_the_run_knows():
    class Fixed(Server):
        def connected(self):
            return contextlib.nullcontext("client")

        async def list_tools(self, client):
            return {"tools": {"pay": {}}}

    async def restart():
        before, after = (Fixed(None, "bank", takes_context=False) for _ in range(2))
        listing = await before._list()
        assert await after._list(listing["digest"]) == listing
        assert await after._list(listing["digest"]) is None

    asyncio.run(restart())
