"""A declaration takes effect, or the app reports why not."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from postrider import Sim, on

HEAD = "from postrider import App, on\n"
APP = HEAD + "app = App()\n"
MAIN = 'if __name__ == "__main__":\n    app.main()\n'


def handler(name, trigger, body="pass"):
    return f"    @on({trigger!r})\n    def {name}(self, ctx): {body}\n"


AGENT = "@app.agent\nclass Light:\n" + handler("go", "go")


def declare(directory, command=("main.py",), **modules):
    for name, source in modules.items():
        (directory / f"{name}.py").write_text(source)

    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": {"protocolVersion": "1"}})
    env = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
    output = subprocess.check_output(
        [sys.executable, *command], input=request.encode(), cwd=directory, env=env, timeout=120
    )
    app = json.loads(output)["result"]["_meta"]["postrider/app"]
    return [agent["name"] for agent in app["agents"]], app.get("warnings", [])


@pytest.mark.parametrize("command", [["main.py"], ["-m", "main"]])
@pytest.mark.parametrize(
    "main, warned",
    [
        (APP + "import lights\n" + MAIN, False),
        (APP + "import lights\napp.main()\n", False),
        ("import lights\n" + APP + MAIN, True),
    ],
)
def test_a_module_can_import_the_app_from_the_program(tmp_path, command, main, warned):
    agents, warnings = declare(tmp_path, command, main=main, lights=HEAD + "from main import app\n" + AGENT)
    assert (agents, len(warnings)) == (["light"], warned)


def test_a_module_can_still_import_what_the_program_defines_later(tmp_path):
    main = APP + "import rules\nLIMIT = 1\n" + AGENT + MAIN
    assert declare(tmp_path, main=main, rules="from main import LIMIT\n") == (["light"], [])


BASE = "class Base:\n" + handler("go", "go")
SUB = "@app.agent\nclass Sub(Base):\n" + handler("other", "other")
WRAP = "import functools\ndef wrap(f): return functools.wraps(f)(lambda *args: f(*args))\n"


@pytest.mark.parametrize(
    "source, warning",
    [
        ("import pydantic\n" + AGENT + "    check = pydantic.field_validator('n')(lambda n: n)\n", "Light.check"),
        (BASE, "Base.go (main.py:4) belongs to no agent"),
        (AGENT + handler("go", "stop"), "Light.go (main.py:5) is replaced"),
        (AGENT + handler("all", "a/#") + handler("one", "a/+/b"), "Light.one (main.py:9) gets no message"),
        (AGENT + handler("any", "#"), "write topic='#'"),
        (AGENT + handler("lazy", "lazy", "yield"), "never runs"),
        (BASE + SUB + "    def go(self, ctx): pass\n", "Sub.go (main.py:10) overrides a handler"),
        (BASE + "    def __init__(self): self.n = 1\n" + SUB, "Base.__init__"),
        ("@app.agent\n" + BASE + "    n: int = 1\n" + SUB + "    n = 2\n", "does not replace the inherited default"),
        (WRAP + "@wrap\n@app.workflow\nasync def flow(ctx): pass\n", "the decorator above @app.workflow"),
        ("other = App()\n" + AGENT.replace("app.", "other."), "the agent light is not served"),
        (AGENT + "app = App()\nimport gc; gc.collect()\n", "light"),
        ("app.main()\n" + AGENT + "raise SystemExit\n", "main.py:4 runs only when app.main() has ended"),
        (AGENT + handler("one", "a/+") + handler("all", "a/#"), None),
        (BASE + SUB + handler("go", "go"), None),
        (WRAP + AGENT + "    @wrap\n" + handler("wrapped", "wrapped"), None),
    ],
)
def test_a_declaration_without_effect_is_reported(tmp_path, source, warning):
    _, warnings = declare(tmp_path, main=APP + source + MAIN)
    assert [str(warning).lower() in line.lower() for line in warnings] == [True] * bool(warning), warnings


def test_sim_reports_them_too(app, warnings):
    app.agent(type("A", (), {"any": on("#")(lambda self, ctx: None)}))
    Sim(app)
    assert "write topic='#'" in warnings()[0]
