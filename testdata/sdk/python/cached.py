"""The app for the tests of the SDK's cache. Its tool logs to the file "log"."""

from __future__ import annotations

import urllib.request
import uuid
from dataclasses import dataclass
from pathlib import Path

from lib.probe import append, probe_cache

from postrider import App, Workflow

app = App()
version = int(Path(app.watch("version")).read_text())
client = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass
class Plan:
    before: int  # the calls before the one with a random argument
    after: int
    own_line: bool  # that call is not in the loop of the others


@app.tool
def note(text: str) -> str:
    append("log", f"{text}\n".encode())
    return text


@app.workflow
async def erratic(ctx: Workflow, plan: Plan) -> None:
    for i in range(plan.before + 1 + plan.after):
        if i == plan.before and plan.own_line:
            await ctx.call(note, str(uuid.uuid4()))
        else:
            await ctx.call(note, str(uuid.uuid4() if i == plan.before else i))
    await ctx.receive("go")


@app.workflow
async def spell(ctx: Workflow) -> None:
    """Logs all letters so far after each one. Version 2 changes only the undo, and version 3 strands the run."""
    word = "-" if version == 3 else ""
    ctx.undo(note, f"undone by version {version}")
    while True:
        word = await ctx.call(note, word + await ctx.receive("letter", str))


@app.workflow
async def wide(ctx: Workflow, calls: int) -> list[str]:
    return list(await ctx.gather(*(ctx.call(note, str(i)) for i in range(calls))))


def read_page(url: str) -> str:
    with client.open(url) as response:
        return str(response.read().decode())


@app.workflow
async def export(ctx: Workflow, url: str) -> list[str]:
    """Keeps its customer in the module's HTTP client."""
    client.addheaders = [("Customer", ctx.run_name)]
    return [await ctx.run(read_page, f"{url}/{page}") for page in range(30)]


async def count(ctx: Workflow, calls: int) -> int:
    for i in range(calls):
        await ctx.call(note, str(i))
    return calls


app.workflow(name="undeclared")(count)
app.workflow(name="concurrent", concurrent=True)(count)

if __name__ == "__main__":
    probe_cache(version)
    app.main()
