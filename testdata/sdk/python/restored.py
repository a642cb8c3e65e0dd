"""Workflows for the tests of restores and of the node's reports. Their one tool logs to the file "log"."""

from __future__ import annotations

import os
from pathlib import Path

from shop import file_log

from postrider import App, Failure, Workflow

app = App()
log = file_log(Path("log"))


@app.tool(idempotent=True)
def act(name: str) -> None:
    if Path(f"no-{name}").exists():
        raise Failure(f"cannot {name}")
    log(name)


async def obey(ctx: Workflow) -> None:
    """Performs the action that each input names."""
    while True:
        name = await ctx.receive("do")
        if name == "fail":
            raise Failure("told to fail")
        if name == "bug":
            raise LookupError
        if name == "crash":
            os._exit(1)
        while name == "spin":
            await ctx.run(os.getpid)
        if name == "restart":
            await ctx.restart(None)
        elif name == "guard":
            ctx.undo(act, "close")
        elif name == "child":
            await ctx.ask("order", "child", "start", None)
        else:
            await ctx.call(act, name)
            ctx.undo(act, f"un{name}")


@app.workflow
async def order(ctx: Workflow) -> None:
    await obey(ctx)


@app.workflow(unattended=True)
async def valve(ctx: Workflow) -> None:
    await obey(ctx)


@app.workflow
async def sensor(ctx: Workflow) -> None:
    ctx.send("valve", "r", "do", "open")


@app.workflow
async def pair(ctx: Workflow) -> None:
    async def branch(name: str) -> None:
        await ctx.receive(name)
        await ctx.call(act, name)

    await ctx.gather(branch("left"), branch("right"))


if __name__ == "__main__":
    app.main()
