"""The app for the tests of overlapping functions. They log to the file "log", and their processes to "pids"."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
from pathlib import Path

from postrider import App, Context, Failure, Workflow, on

app = App()
version = int(Path(app.watch("version")).read_text())


def log(line: object, name: str = "log") -> None:
    with open(name, "a") as file:
        file.write(f"{line}\n")


def begin(name: str) -> None:
    log(os.getpid(), "pids")
    log(f"start {name}")


def is_open(name: str) -> bool:
    return os.path.exists(f"open-{name}") or os.path.exists("open-all")


async def hold(name: str, poll_ms: int = 10) -> str:
    """Waits until the test opens its gate."""
    begin(name)
    try:
        while not is_open(name):
            await asyncio.sleep(poll_ms / 1000)
    except asyncio.CancelledError:
        log(f"interrupt {name}")
        raise

    log(f"end {name}")
    return name


def speak(name: str) -> None:
    print(f"stdout of {name}")
    print(f"stderr of {name}", file=sys.stderr)


async def talk(name: str, password: str) -> str:
    await hold(name)
    speak(name)
    return name


def talk_on_thread(name: str, password: str) -> str:
    begin(name)
    while not is_open(name):
        time.sleep(0.01)
    speak(name)
    return name


async def look_up(name: str) -> str:
    begin(name)
    if not is_open(name):
        raise TypeError("planned bug")
    return name


@app.tool
def act(name: str) -> None:
    log(f"act {name}")


@app.agent
class Lamp:
    pid: int = 0
    version: int = 0

    @on("press")
    def press(self, ctx: Context) -> None:
        self.pid, self.version = os.getpid(), version


@app.workflow(concurrent=True)
async def pair(ctx: Workflow) -> list[str]:
    name, password = ctx.run_name, "unstored-argument"
    return list(await ctx.gather(ctx.run(talk, f"{name}.a", password), ctx.run(talk_on_thread, f"{name}.b", password)))


@app.workflow(concurrent=True)
async def chain(ctx: Workflow) -> list[str]:
    """Version 3 strands the run."""
    first = await ctx.run(hold, f"{ctx.run_name}.a", 20 if version == 3 else 10)
    await ctx.receive("do")
    return [first, *await ctx.gather(ctx.run(hold, f"{ctx.run_name}.b"), ctx.run(hold, f"{ctx.run_name}.c"))]


@app.workflow(concurrent=True)
async def timed(ctx: Workflow) -> None:
    while not await ctx.run(lambda: os.path.exists("pids")):  # the timer can fire before the function starts
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(ctx.run(hold, ctx.run_name), 0.2)
    await ctx.receive("do")


@app.workflow(concurrent=True)
async def race(ctx: Workflow) -> str:
    async def branch(name: str) -> str:
        return await ctx.run(hold, f"{ctx.run_name}.{name}")

    done, _ = await asyncio.wait([asyncio.create_task(branch(x)) for x in "ab"], return_when=asyncio.FIRST_COMPLETED)
    return done.pop().result()


@app.workflow(concurrent=True)
async def flaky(ctx: Workflow, retry: int) -> object:
    try:
        return await ctx.run(look_up, ctx.run_name, retry=retry, backoff="10ms")
    except Failure as failure:
        return failure.code


@app.workflow(concurrent=True)
async def order(ctx: Workflow, listens: bool) -> None:
    if listens:
        await ctx.gather(ctx.run(hold, ctx.run_name), ctx.receive("do"))
    else:
        await ctx.run(hold, ctx.run_name)
    await ctx.call(act, ctx.run_name)


@app.workflow(concurrent=True)
async def crowd(ctx: Workflow, size: int) -> int:
    return len(await ctx.gather(*(ctx.run(hold, f"{ctx.run_name}.{i}", 250) for i in range(size))))


@app.workflow(concurrent=True)
async def sleeper(ctx: Workflow) -> None:
    await ctx.run(hold, ctx.run_name, 3_600_000)


if __name__ == "__main__":
    app.main()
