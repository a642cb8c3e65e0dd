"""The app that the tests of reload edit. It logs to the file "log", with its edition."""

import os
import time
from pathlib import Path

from postrider import App, Context, Failure, Workflow, on

EDITION = "old"

app = App()


def log(line: str) -> None:
    with open("log", "a") as file:
        print(line, EDITION, file=file)


def hold(gate: str) -> None:
    log(gate)
    while not Path(gate).exists():
        time.sleep(0.01)


@app.tool(name="close")
def close() -> None:
    if Path("busy").exists():
        os.remove("busy")
        raise Failure("busy")
    log("close")


@app.tool(name="drain", approve=True)
def drain(liters: int) -> None:
    log("drain")


@app.tool
def pid() -> int:
    log("pid")
    return os.getpid()


@app.workflow(name="water")
async def water(ctx: Workflow) -> None:
    ctx.undo(close, retry=1, backoff="10ms")
    ctx.publish("valve", "OPEN 100")
    await ctx.receive("stop")


@app.workflow(name="garden")
async def garden(ctx: Workflow) -> None:
    ctx.undo(close)
    await ctx.ask("bed", "bed", "start")


@app.workflow
async def bed(ctx: Workflow) -> None:
    await ctx.receive("never")


@app.workflow
async def slow(ctx: Workflow) -> None:
    await ctx.run(log, "first")
    await ctx.run(hold, "gate")


@app.workflow
async def where(ctx: Workflow) -> list[int]:
    await ctx.run(log, "where")
    return [await ctx.run(os.getpid), await ctx.call(pid)]


@app.agent(name="tank")
class Tank:
    level: int = 0

    @on("fill")
    def fill(self, ctx: Context) -> None:
        log("fill")
        ctx.timer("full", "2h", 5)
        ctx.call(drain, 1)

    @on("full")
    def full(self, ctx: Context, level: int) -> None:
        log("full")

    @on(result=drain)
    def drained(self, ctx: Context) -> None:
        log("drained")


app.main()
