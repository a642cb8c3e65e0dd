"""The clients on a Sim, and against a server that misbehaves. internal/test/sdktest runs them against a node."""

import asyncio
import re
import subprocess
import sys
import threading
from pathlib import Path
from unittest.mock import Mock

import client as shared
import pytest

from postrider import App, AsyncClient, Client, ClientError, Sim, Unavailable

ROOT = Path(__file__).parents[3]
OK = b"HTTP/1.1 202 Accepted\r\nContent-Length: 2\r\n\r\n{}"


def test_a_sim_answers_as_a_node_does():
    sim = Sim(shared.app)
    shared.check(Client(sim), Client(sim))
    asyncio.run(shared.check_async(AsyncClient(sim)))
    assert len(sim.dead_letters) == 1


def test_the_guide(tmp_path, monkeypatch):
    fastapi = Mock(JSONResponse=lambda _, status: Mock(status_code=status))
    fastapi.FastAPI().put = lambda _: lambda handler: handler
    for name in ("fastapi", "fastapi.responses"):
        monkeypatch.setitem(sys.modules, name, fastapi)

    sources = re.findall(r"```python\n(.*?)```", (ROOT / "docs/client.md").read_text(), re.S)
    for name, source in zip(("shop", "web", "test_web"), sources):
        monkeypatch.setitem(sys.modules, name, type(sys)(name))
        exec(compile(source, tmp_path / f"{name}.py", "exec"), vars(sys.modules[name]))

    sys.modules["test_web"].test_a_large_order_is_reviewed(monkeypatch)
    assert asyncio.run(sys.modules["web"].order("18", 0)).status_code == 422


def test_an_app_imports_neither_the_client_nor_asyncio():
    code = "import sys, postrider; assert not {'postrider._client', 'http.client', 'asyncio'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", code], cwd=ROOT / "sdk/python", check=True)


def with_server(handle, use):
    async def main():
        async with await asyncio.start_server(handle, "127.0.0.1", 0, backlog=256) as server:
            return await asyncio.wait_for(use(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"), 120)

    return asyncio.run(main())


def answering(requests, *responses):
    async def handle(reader, writer):
        requests.append(await reader.read(4096))
        writer.write(responses[min(len(requests), len(responses)) - 1])
        writer.close()

    return handle


def test_a_truncated_response_repeats_the_same_request():
    requests = []
    with_server(answering(requests, OK[:23], OK[:-1], OK), lambda url: AsyncClient(url).start("job"))
    assert requests == [requests[0]] * 3


def test_giving_up_says_how_to_repeat():
    requests = []

    async def use(url):
        with pytest.raises(Unavailable) as raised:
            await AsyncClient(url, timeout=0).start("job")
        await AsyncClient(url).start("job", run=raised.value.run, key=raised.value.key)

    with_server(answering(requests, b"HTTP/1.1 502 Bad Gateway\r\n\r\n<html>", OK), use)
    assert requests == [requests[0]] * 2


def test_a_redirect_is_not_followed():
    handle = answering([], b"HTTP/1.1 307 Temporary Redirect\r\nLocation: /other\r\n\r\n", OK)
    with pytest.raises(ClientError, match="307"):
        with_server(handle, lambda url: asyncio.to_thread(Client(url, token="secret").status, "job", "r"))


def test_a_run_that_pauses_in_its_first_step_is_cancelled_by_force():
    app = App()

    @app.workflow
    async def job(ctx):
        raise KeyError

    client = Client(Sim(app))
    run = client.start(job)
    with pytest.raises(ClientError, match="force"):
        client.cancel(job, run)
    client.cancel(job, run, force=True)
    assert client.status(job, run).status == "cancelled"


def test_cancel_waits_for_the_first_step():
    requests, early = [], b'HTTP/1.1 409 Conflict\r\n\r\n{"code":"not_started"}'
    handle = answering(requests, early, b'HTTP/1.1 200 OK\r\n\r\n{"status":"running"}', OK)
    with_server(handle, lambda url: AsyncClient(url).cancel("job", "r"))
    assert requests[0] == requests[2]


def test_waits_need_no_threads_and_close_when_cancelled():
    events = None

    async def handle(reader, writer):
        events.put_nowait(await reader.readuntil(b"\r\n\r\n"))
        events.put_nowait(await reader.read())
        writer.close()

    async def use(url):
        nonlocal events
        events, threads = asyncio.Queue(), set(threading.enumerate())
        waits = asyncio.gather(*(AsyncClient(url).result("job", "r", timeout="1h") for _ in range(200)))
        assert all([await events.get() for _ in range(200)]) and set(threading.enumerate()) <= threads

        waits.cancel()
        assert not any([await events.get() for _ in range(200)])

    with_server(handle, use)
