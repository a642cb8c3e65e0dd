"""Unattended agents, and the declarations that their apps need."""

import asyncio
import gzip
import sqlite3
import urllib.error
from pathlib import Path

import pytest
from conftest import step

from postrider import App, Failure, Sim, on
from postrider._host.program import FEATURES

UNATTENDED = {"features": [*FEATURES, "unattended"], "unattended": True}
GO = {"type": "go", "data": None}


def valve(handler, app=None, unattended=True):
    """Returns an app whose agent valve gives the input go to handler."""
    app = app or App()

    @app.agent(unattended=unattended)
    class Valve:
        flow: float = 1

        def __post_init__(self):
            if 1 / self.flow < 0:
                raise ValueError("secret")

        @staticmethod
        def migrate(old):
            if old["flow"] == 13:
                raise KeyError("secret")

        @on("go")
        def go(self, ctx, data):
            handler(self, ctx, data)

        @on("set")
        def set(self, ctx, flow: float):
            self.flow = flow

        @on(result="act")
        def acted(self, ctx, result):
            ctx.emit(result.status)

    return app


def raising(error):
    def function(*args):
        raise error

    return function


def caused_by(cause):
    error = RuntimeError("secret")
    error.__cause__ = cause or error
    return error


@pytest.mark.parametrize(
    "error, code",
    [
        (KeyError("secret"), "terminal"),
        (Failure("secret"), "terminal"),
        (SystemExit("secret"), "terminal"),
        (gzip.BadGzipFile("secret"), "terminal"),
        (sqlite3.OperationalError("no such table: secret_disks"), "terminal"),
        (caused_by(None), "terminal"),
        (caused_by(TimeoutError()), "retryable"),
        (MemoryError("secret"), "retryable"),
        (type("TransportError", (Exception,), {"__module__": "httpx._exceptions"})("secret"), "retryable"),
        (urllib.error.URLError("secret"), "retryable"),
        (sqlite3.OperationalError("database table is locked: secret"), "retryable"),
    ],
)
def test_only_a_transient_error_is_retried(error, code, capsys):
    app = valve(raising(error), unattended=None)  # as with --unattended
    reported = step(app, "valve", input=GO, **UNATTENDED)["error"]
    assert reported["code"] == code
    assert "secret" not in reported["message"]
    assert "Traceback" in reported["detail"] and "secret" in reported["detail"]
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("flow", [None, float("nan"), object(), -1, 0, 13])
def test_no_step_commits_a_state_that_cannot_be_loaded(flow):
    sim = Sim(valve(lambda self, ctx, data: setattr(self, "flow", flow)))
    sim.send("valve", "r", "go")
    sim.send("valve", "r", "set", 2)
    assert sim.state("r") == {"flow": 2}
    assert "Valve.go left an invalid state\n" in sim.dead_letters[0].error


@pytest.mark.parametrize("state", [{"flow": "x"}, {"flow": -1}, {"flow": 0}, {"flow": 13}, {"postrider_journal": 1}])
@pytest.mark.parametrize("type", ["go", "set", "unknown"])
def test_a_state_that_cannot_be_loaded_uses_up_no_input(state, type):
    error = step(valve(print), "valve", state, {"type": type, "data": None}, **UNATTENDED)["error"]
    assert error["code"] == "broken" and "secret" not in error["message"]


@pytest.mark.parametrize(
    "tool, args, unattended, want",
    [
        ("plain", (), None, ({}, True)),
        ("'plain'", (), None, ({}, True)),
        ("build", (), True, ({"parallel": True}, None)),
        ("'build'", (), True, ({"parallel": True}, None)),
        ("build", (4,), None, ({"parallel": 4}, True)),
        ("'other'", (), None, ({"parallel": True}, None)),
        ("'other'", (), True, ({}, True)),
        ("'other'", ({"parallel": 4},), None, ({"parallel": 4}, True)),
    ],
)
def test_a_tool_keeps_its_own_argument_named_parallel(app, tool, args, unattended, want):
    functions = {"plain": app.tool(name="plain")(lambda: None), "build": app.tool(name="build")(lambda parallel: None)}
    target = functions.get(tool, tool.strip("'"))
    valve(lambda self, ctx, data: ctx.call(target, *args, parallel=True), app, unattended)

    [call] = step(app, "valve", input=GO, **UNATTENDED)["calls"]
    assert (call["args"], call.get("parallel")) == want


def test_an_exclusive_coroutine_works_in_an_async_test(app):
    @app.tool(concurrency=1)
    async def act(): ...

    async def test():
        sim.send("valve", "r", "go")

    sim = Sim(valve(lambda self, ctx, data: ctx.call(act), app))
    asyncio.run(test())
    assert sim.events[0].type == "ok"


def test_watch_reports_the_link_and_not_its_target(app, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("link").symlink_to("missing")
    assert app.watch(Path("link")) == Path("link")
    assert str(tmp_path / "link") in app._program.describe()["files"]


@pytest.mark.parametrize(
    "declare, text",
    [
        (lambda app: app.workflow(unattended="yes"), "unattended must be True or False"),
        (lambda app: app.agent(unattended="no"), "True or False"),
        (lambda app: app.tool(concurrency=True), "an integer"),
        (lambda app: app.tool(concurrency=0), "at least 1"),
        (lambda app: app.tool(timeout=0), "must be positive"),
        (lambda app: app.tool(timeout="soon"), "not a duration"),
        (lambda app: app.watch("."), "a directory"),
        (lambda app: on("go", connect=True), "needs one"),
    ],
)
def test_wrong_declarations(app, declare, text):
    with pytest.raises((TypeError, ValueError), match=text):
        declare(app)
