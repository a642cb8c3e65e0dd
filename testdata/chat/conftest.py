"""Runs examples/chat on a real node, with Chromium and a mock model server. TEST_BINARY names the postrider binary."""

import contextlib
import json
import os
import queue
import re
import shlex
import shutil
import socket
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/chat"
PATIENCE = 90  # seconds; several Python processes start at once, on a machine that may be busy

expect.set_options(timeout=PATIENCE * 1000)


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.05)
    return value


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Model(ThreadingHTTPServer):
    """Streams Chat Completions. Each request takes the next reply, and gets "Done." if there is none.

    A reply is an HTTP status, or a list. Its items are text, the arguments of a refund, or an Event to wait for.
    """

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Completions)
        self.replies, self.requests, self.keys = queue.SimpleQueue(), [], []
        self.url = f"http://127.0.0.1:{self.server_port}/v1"

    def reply(self, *items):
        self.replies.put(items)

    def history(self):
        """Returns the role and the text of each message of the last request."""

        def text(content):
            return "".join(part.get("text", "[PDF]") for part in content) if isinstance(content, list) else content

        messages = self.requests[-1]["messages"]
        return [(m["role"], text(m["content"])) for m in messages if m["role"] != "system" and m.get("content")]


class Completions(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.keys.append(self.headers["Authorization"])
        self.server.requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        reply = ["Done."] if self.server.replies.empty() else self.server.replies.get()

        with contextlib.suppress(ConnectionError):
            if isinstance(reply[0], int):
                self.begin(reply[0], "application/json")
                self.wfile.write(b'{"error": {"message": "no", "type": "invalid_request_error"}}')
            else:
                self.stream(reply)

    def stream(self, reply):
        self.begin(200, "text/event-stream")
        self.chunk({"role": "assistant", "content": ""})

        calls = 0
        for item in reply:
            if isinstance(item, threading.Event):
                item.wait()
            elif isinstance(item, str):
                self.chunk({"content": item})
            else:  # like some local servers, it uses the same IDs in every reply
                function = {"name": "refund", "arguments": json.dumps(item)}
                self.chunk(
                    {"tool_calls": [{"index": calls, "id": f"c{calls}", "type": "function", "function": function}]}
                )
                calls += 1

        self.chunk({}, "tool_calls" if calls else "stop")
        self.wfile.write(b"data: [DONE]\n\n")

    def begin(self, status, content_type):
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()

    def chunk(self, delta, finish_reason=None):
        choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
        chunk = {"id": "1", "object": "chat.completion.chunk", "created": 1, "model": "mock", "choices": [choice]}
        self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())

    def log_message(self, *args):
        pass


class Site:
    """A copy of the example, which runs with the commands of its README."""

    def __init__(self, folder, **settings):
        self.folder, self.processes = folder, {}
        self.ports = {"node": free_port(), "web": free_port()}
        self.url = f"http://127.0.0.1:{self.ports['web']}"
        self.bank = folder / "refunds.log"

        binary = Path(os.environ["TEST_BINARY"]).resolve()
        self.env = {name: value for name, value in os.environ.items() if not name.startswith(("MODEL", "PYTHONPATH"))}
        self.env.update(settings, PORT=str(self.ports["web"]), NODE_URL=f"http://127.0.0.1:{self.ports['node']}")
        self.env["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), str(binary.parent), os.environ["PATH"]])

        commands = re.search("```sh\n(.*?)```", (EXAMPLE / "README.md").read_text(), re.S)[1].splitlines()
        _install, sdk, token, node, web = commands
        shutil.copytree(EXAMPLE, folder, dirs_exist_ok=True)
        subprocess.run(f"{sdk} && {token}", shell=True, check=True, cwd=folder, env=self.env, stdout=subprocess.DEVNULL)
        self.commands = {"node": f"{node.removesuffix('&')} --listen :{self.ports['node']}", "web": web}

    def start(self, *names):
        for name in names:
            with open(self.folder / f"{name}.log", "a") as log:
                command = shlex.split(self.commands[name])
                self.processes[name] = subprocess.Popen(command, cwd=self.folder, env=self.env, stdout=log, stderr=log)
        for name in names:
            eventually(lambda name=name: listens(self.ports[name]) or self.processes[name].poll() is not None)
            assert self.processes[name].poll() is None, (self.folder / f"{name}.log").read_text()

    def kill(self, *names):
        for name in names:
            process = self.processes.pop(name)
            process.kill()
            process.wait()

    def close(self):
        for process in self.processes.values():
            process.terminate()
            process.wait()

    def operator(self, *arguments):
        """Runs a command on the node's database, and returns the objects that it prints."""
        command = ["postrider", *arguments, "-o", "jsonl"]
        output = subprocess.run(command, cwd=self.folder, env=self.env, check=True, stdout=subprocess.PIPE).stdout
        return [json.loads(line) for line in output.splitlines()]

    def refunds(self):
        return [line.rsplit(" ", 1)[0] for line in self.bank.read_text().splitlines()] if self.bank.exists() else []


@pytest.fixture(scope="session")
def browser():
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"))


@pytest.fixture(scope="session")
def model_server():
    with Model() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def model(model_server):
    model_server.replies, model_server.requests, model_server.keys = queue.SimpleQueue(), [], []
    return model_server


@pytest.fixture(scope="session")
def shared_site(tmp_path_factory, model_server):
    settings = {"MODEL_URL": model_server.url, "MODEL": "mock", "MODEL_KEY": "the-key"}
    with contextlib.closing(Site(tmp_path_factory.mktemp("chat"), **settings)) as site:
        yield site


@pytest.fixture
def site(shared_site, model):
    shared_site.start(*sorted({"node", "web"} - set(shared_site.processes)))
    shared_site.bank.unlink(missing_ok=True)
    return shared_site


@pytest.fixture
def own_site(tmp_path):
    """Returns a function that starts the example with the given environment variables."""
    with contextlib.ExitStack() as stack:

        def start(**settings):
            site = stack.enter_context(contextlib.closing(Site(tmp_path, **settings)))
            site.start("node", "web")
            return site

        yield start


@pytest.fixture
def visitor(browser):
    """Returns a function that makes a browser profile."""
    errors = []
    with contextlib.ExitStack() as stack:

        def create():
            context = stack.enter_context(browser.new_context())
            context.set_default_timeout(PATIENCE * 1000)
            context.on("weberror", lambda error: errors.append(error.error))
            return context

        yield create
    assert errors == []


@pytest.fixture
def gate():
    """An event at which a reply of the model waits."""
    event = threading.Event()
    yield event
    event.set()
