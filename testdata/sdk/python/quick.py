"""The app for the tests of quick functions and of batches."""

from __future__ import annotations

import asyncio
import os
import time

from postrider import App, Workflow

app = App()


def log(line: str) -> None:
    with open("log", "a") as file:
        file.write(f"{line}\n")


async def increment(name: str, n: int) -> int:
    log(f"{name} {n}")
    return n + 1


async def block() -> None:
    time.sleep(0.002)


@app.tool
def act(name: str, n: int) -> int:
    log(f"{name} {n}")
    return n + 1


@app.workflow(concurrent=True)
async def counts(ctx: Workflow, limit: int) -> int:
    n = 0
    while n != limit:
        n = await ctx.run(increment, ctx.run_name, n)
    return n


@app.workflow(concurrent=True)
async def overdue(ctx: Workflow) -> int:
    """Returns how many of its quick functions have timed out. Each takes longer than its timeout."""
    timeouts = 0
    for _ in range(20):
        try:
            await asyncio.wait_for(ctx.run(block), 0.001)
        except TimeoutError:
            timeouts += 1
    return timeouts


@app.workflow(concurrent=True)
async def acts(ctx: Workflow, crashes: bool) -> int:
    n = 0
    while n < 10:
        n = await ctx.call(act, ctx.run_name, n)
        print(f"{ctx.run_name} is at {n}.")
        if crashes and n == 5:
            os._exit(3)
    return n


if __name__ == "__main__":
    app.main()
