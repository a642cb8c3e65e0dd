"""ctx.tool, at run time and in the type checkers."""

import contextlib
import importlib.util
import re
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import Shop

from postrider import App, Failure, Paused, Sim, on

USES = """
from postrider import App, Context, Workflow

app = App()

@app.tool
def charge(order: str, cents: int, timeout: bool = False) -> str:
    return order

@app.tool(idempotent=True)
async def count(item: str) -> int:
    return 1

@app.workflow(topic=["a"], overlap=False, listen="b")
async def flow(ctx: Workflow) -> None:
    (await ctx.tool(charge, retry=3, timeout="1m", backoff=2)("o", cents=12, timeout=True)).upper()
    (await ctx.tool(count)("lamp")).bit_length()
    ctx.tool(charge, retry=1).undo("o", -12)
    (await ctx.message("b", int, match=lambda n: n > 0)).bit_length()
    (await ctx.message("b", int, with_topic=True, match=lambda m: m[1] > 0))[0].upper()
    await ctx.tool(charge)("o", "12")  # wrong
    await ctx.tool(charge)("o", 12, nope=1)  # wrong
    await ctx.tool(charge)("o")  # wrong
    await ctx.tool(count)(1)  # wrong
    await ctx.tool(count, retry="3")("lamp")  # wrong
    await ctx.tool(count)  # wrong
    (await ctx.tool(count)("lamp")).upper()  # wrong
    (await ctx.tool(charge)("o", 12)).bit_length()  # wrong
    ctx.tool(charge).undo("o")  # wrong
    (await ctx.message("b", int)).upper()  # wrong

def handler(ctx: Context) -> None:
    ctx.tool(count, parallel=True)("lamp")
    ctx.tool(count)(1)  # wrong
"""


@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_a_checker_reports_exactly_the_wrong_uses(checker, tmp_path):
    if (package := importlib.util.find_spec(checker)) is None:
        pytest.skip(f"{checker} is not installed")

    bundled = Path(package.origin).with_name("dist") / "index.js"  # pyright's own launcher looks for updates
    commands = {
        "mypy": [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "--no-site-packages"],
        "pyright": ["node", bundled, "--pythonversion", "3.15"],
    }
    (tmp_path / "postrider").symlink_to(Path(__file__).parents[1] / "postrider")
    (tmp_path / "uses.py").write_text(USES)
    done = subprocess.run([*commands[checker], "uses.py"], cwd=tmp_path, capture_output=True, text=True, timeout=300)

    reported = {int(line) for line in re.findall(r"uses\.py:(\d+):.* error:", done.stdout)}
    assert reported == {n for n, line in enumerate(USES.split("\n"), 1) if line.endswith("# wrong")}, done


def test_it_records_what_call_and_undo_record():
    def run(typed):
        app = App()

        @app.tool
        async def charge(order: str, cents: int) -> None:
            if cents > 0:
                raise Failure("declined")

        @app.workflow
        async def flow(ctx):
            if typed:
                ctx.tool(charge, retry=1).undo("o", -12)
                await ctx.tool(charge, retry=2, backoff=7, timeout=9)("o", cents=12)
            ctx.undo(charge, "o", -12, retry=1)
            await ctx.call(charge, "o", 12, retry=2, backoff=7, timeout=9)

        sim = Sim(app)
        sim.send("flow", "r", "start")
        sim.advance("1m")
        assert len(sim.calls) == 4
        return sim.state("r")

    assert run(True) == run(False)


def test_a_tool_keeps_the_parameters_that_are_named_like_options(app):
    seen = []

    @app.tool(approve=True)
    def probe(timeout: int = 0, retry: int = 0, parallel: int = 0) -> None:
        seen.append((timeout, retry, parallel))

    @app.workflow
    async def flow(ctx):
        await ctx.tool(probe, timeout="1m")(timeout=1, retry=2)
        await ctx.tool(probe, timeout="1m")()

    @app.agent
    class Agent:
        @on("go")
        def go(self, ctx):
            ctx.tool(probe, parallel=True)(timeout=3, parallel=4)

    sim = Sim(app)
    sim.send("flow", "r", "start")
    sim.send("agent", "a", "go")
    sim.advance("30s")
    sim.approve("probe")
    sim.approve("probe")
    sim.advance("1m")
    assert (seen, sim.error("r")) == ([(1, 2, 0), (3, 0, 4)], "call probe timed out")


@pytest.mark.parametrize(
    ("misuse", "error"),
    [
        (lambda ctx: ctx.tool("act"), "makes no call by itself"),
        (lambda ctx: ctx.tool("act", 1)(), "positional"),
        (lambda ctx: ctx.tool(print)(), "not a tool"),
        (lambda ctx: ctx.tool("act", timeout=1).undo(), "no timeout"),
    ],
)
def test_a_misuse_ends_a_retry_loop(misuse, error):
    async def flow(ctx):
        while True:
            with contextlib.suppress(Exception):
                await misuse(ctx)

    with pytest.raises(Paused, match=error):
        Shop(flow).start()
