"""The app for what only the binary can show. Its functions log to the file "log", and some wait for the file "gate"."""

from __future__ import annotations

import threading
import time
from pathlib import Path

from lib.rules import DISCOUNT
from shop import file_log

from postrider import App, Workflow

app = App()
log = file_log(Path("log"))
meeting = threading.Barrier(3)


def await_gate() -> None:
    while not Path("gate").exists():
        time.sleep(0.01)


@app.tool
def price(fruit: str) -> int:
    log(f"price {fruit}")
    return len(fruit)


@app.tool
def meet(name: str) -> str:
    """Returns only when three calls are in flight."""
    meeting.wait()
    return name


@app.tool(approve=False)
def pay() -> int:
    log("pay")
    return 100 - DISCOUNT


@app.tool(idempotent=True)
def export() -> int:
    """The first attempt ends without an outcome, after the gate has opened."""
    attempt = log("begin")
    await_gate()
    log("end")
    if attempt == 1:
        raise TimeoutError("read timed out")
    return attempt


@app.tool
def transfer() -> str:
    log("begin")
    await_gate()
    log("end")
    return "transferred"


def think(seconds: float) -> int:
    attempt = log("think")
    time.sleep(seconds)
    log("thought")
    await_gate()
    return attempt


@app.workflow
async def basket(ctx: Workflow, fruits: list[str]) -> dict[str, int]:
    prices = {}
    for fruit in set(fruits):
        prices[fruit] = await ctx.call(price, fruit)
    await ctx.receive("go")
    return prices


@app.workflow
async def party(ctx: Workflow) -> list[str]:
    return list(await ctx.gather(ctx.call(meet, "a"), ctx.call(meet, "b"), ctx.call(meet, "c")))


@app.workflow
async def once(ctx: Workflow, tool: str) -> object:
    return await ctx.call(tool)


@app.workflow
async def offer(ctx: Workflow) -> list[int]:
    return [DISCOUNT, await ctx.call(pay)]


@app.workflow
async def ponder(ctx: Workflow, seconds: float) -> int:
    attempt = await ctx.run(think, seconds)
    await ctx.receive("go")
    return attempt


if __name__ == "__main__":
    app.main()
