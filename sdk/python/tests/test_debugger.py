"""Drives the real pdb through an app under Sim."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

APP = """
from postrider import App, Sim, on

app = App()

@app.tool
def price():
    here = "tool"
    pass  # tool
    return 12

@app.tool
async def stock():
    here = "async"
    pass  # async

@app.workflow
async def order(ctx):
    print("ordered".upper())
    here = "workflow"
    pass  # workflow
    here = await ctx.call(price)
    await ctx.call(stock)

@app.agent
class Till:
    @on("message")
    def sell(self, ctx):
        here = "handler"
        pass  # handler
        ctx.send("order", "o1", "start")

def test_order():
    sim = Sim(app)
    sim.send("till", "t")
    open(sim.status("o1"), "w").close()

if __name__ == "__main__":
    test_order()
"""
PLACES = "handler|workflow|tool|async"
SHOW = "!print(f'<<{here}>>')"

# The interpreter's arguments, and the statement that stops. Without one, the debugger sets the breakpoint.
DEBUGGERS = {
    "breakpoint": ([], "breakpoint()"),
    "set_trace": ([], "import pdb; pdb.set_trace()"),
    "pdb": (["-m", "pdb"], None),
    "pytest": (["-m", "pytest"], "breakpoint()"),
}


@pytest.fixture(params=DEBUGGERS)
def debug(request, tmp_path):
    arguments, statement = DEBUGGERS[request.param]

    def run(places, commands):
        marker = re.compile(f"pass  # ({places})")
        (tmp_path / "app.py").write_text(marker.sub(statement or "here += ''", APP))
        if statement is None:
            lines = [number for number, line in enumerate(APP.split("\n"), 1) if marker.search(line)]
            commands = [*(f"break {line}" for line in lines), "continue", *commands]

        env = {"PYTHONPATH": str(Path(__file__).parents[1]), "HOME": str(tmp_path), "PYTHONBREAKPOINT": ""}
        return subprocess.run(
            [sys.executable, *arguments, "app.py"],
            input="\n".join([*commands, ""]),
            cwd=tmp_path,
            env={**os.environ, **env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            stdout=subprocess.PIPE,
            text=True,
            timeout=120,
        ).stdout

    return run


def shown(output):
    return re.findall(r"<<(\w+)>>", output)


def test_it_stops_everywhere_and_in_each_replay(debug, tmp_path):
    output = debug(PLACES, [SHOW, "continue"] * 6)
    assert shown(output) == ["handler", "workflow", "tool", "workflow", "async", "workflow"]
    assert output.count("ORDERED") <= 1
    assert (tmp_path / "done").exists()


def test_next_passes_an_await(debug, tmp_path):
    output = debug("workflow", ["continue", *[SHOW, "next"] * 16, "continue", "continue"])
    assert re.search("workflow 12 .*workflow 12", " ".join(shown(output)))  # the second time in a replay
    assert (tmp_path / "done").exists()


@pytest.mark.parametrize("place", ["handler", "tool"])
def test_quit_ends_the_test(debug, tmp_path, place):
    output = debug(place, [SHOW, "quit", "y", SHOW])
    assert shown(output) == [place]
    assert not (tmp_path / "idle").exists()
