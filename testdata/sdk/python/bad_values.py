"""The app for the tests of bad values. The run "witness" has a function and a call in flight meanwhile."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Any

from postrider import App, Failure, Workflow

app = App()
PRICES: dict[str, int] = {}


class NoText(Exception):
    def __str__(self) -> str:
        raise ValueError("no text")


class NoMembers(Exception):
    def __getattr__(self, name: str) -> Any:
        raise KeyError(name)


def throw(error: BaseException) -> None:
    raise error


FAULTS: dict[str, Callable[[], Any]] = {
    "oversized": lambda: "x" * (33 << 20),
    "allocation": lambda: bytearray(1 << 60),
    "no-text": lambda: throw(NoText()),
    "no-members": lambda: throw(NoMembers()),
    "failure-data": lambda: throw(Failure("refused", data=NoMembers())),
    "lookup": lambda: PRICES["secret-key"],
}


async def hold(name: str) -> str:
    with open("log", "a") as file:
        file.write(f"start {name}\n")
    while not os.path.exists("open-all"):
        await asyncio.sleep(0.01)
    return name


@app.tool
async def slow() -> str:
    return await hold("call")


@app.tool(concurrency=1)
def faulty(name: str) -> Any:
    return FAULTS[name]()


@app.workflow(concurrent=True)
async def witness(ctx: Workflow) -> list[str]:
    return list(await ctx.gather(ctx.call(slow), ctx.run(hold, "function")))


@app.workflow(concurrent=True)
async def in_workflow(ctx: Workflow, name: str) -> Any:
    return FAULTS[name]()


@app.workflow(concurrent=True)
async def in_function(ctx: Workflow, name: str) -> Any:
    return await ctx.run(FAULTS[name], retry=1, backoff="1ms")


@app.workflow(concurrent=True)
async def in_tool(ctx: Workflow, name: str) -> Any:
    return await ctx.call(faulty, name)


if __name__ == "__main__":
    app.main()
