"""The app of the benchmarks."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

from postrider import App, Context, Workflow, on

app = App()
options: dict[str, Any] = {"concurrent": True} if os.environ.get("CONCURRENT") else {}  # 0.4.0 lacks the option


@dataclass
class Reading:
    celsius: float


@dataclass
class Loop:
    tool: str
    calls: int
    total: int = 0


@app.agent
class Counter:
    count: int = 0

    @on("reading")
    def reading(self, ctx: Context, reading: Reading) -> None:
        self.count += 1
        ctx.emit("counted", {"count": self.count, "celsius": reading.celsius})


@app.tool
def increment(n: int) -> int:
    return n + 1


@app.workflow
async def loop(ctx: Workflow, state: Loop) -> int:
    """Calls a tool until the total is reached, and restarts after every 50 calls."""
    while state.total < state.calls:
        state.total = await ctx.call(state.tool, n=state.total)
        if state.total % 50 == 0:
            ctx.restart(state)
    return state.total


@app.workflow(**options)
async def calls(ctx: Workflow, count: int) -> int:
    n = 0
    for _ in range(count):
        n = await ctx.call(increment, n)
    return n


async def successor(n: int) -> int:  # as on Restate; a synchronous function would need a thread
    return n + 1


@app.workflow(**options)
async def async_runs(ctx: Workflow, count: int) -> int:
    n = 0
    for _ in range(count):
        n = await ctx.run(successor, n)
    return n


@app.workflow(**options)
async def runs(ctx: Workflow, count: int) -> int:
    n = 0
    for _ in range(count):
        n = await ctx.run(lambda n: n + 1, n)
    return n


def ask(messages: list[dict[str, str]]) -> dict[str, str]:
    return {"role": "assistant", "content": f"turn {len(messages):4} " * 200}


@app.workflow
async def chat(ctx: Workflow, turns: int) -> int:
    messages: list[dict[str, str]] = []
    for _ in range(turns):
        messages.append(await ctx.run(ask, messages))
    return len(messages)


def page(size: int) -> str:
    return "x" * size


@app.workflow(**options)
async def pages(ctx: Workflow, count: int) -> int:
    for _ in range(count):
        await ctx.run(page, 2000)
    return count


@app.workflow(**options)
async def gather(ctx: Workflow, count: int) -> int:
    return len(await ctx.gather(*(ctx.call(increment, n) for n in range(count))))


@app.workflow(**options)
async def large(ctx: Workflow) -> None:
    """Keeps 1.2 MB of results, and then takes inputs."""
    kept = [await ctx.run(page, 50_000) for _ in range(24)]
    while True:
        kept.append(await ctx.receive("go"))


@app.tool(approve=True)
def sign() -> None:
    pass


@app.workflow(**options)
async def waiting(ctx: Workflow, text: str) -> int:
    """Waits for an approval or an input, with a variable that is larger than its journal."""
    words = text.split()
    if words[0] == "chat":
        await chat(ctx, 18)
    await (ctx.call(sign) if words[0] == "approval" else ctx.receive("go"))
    return len(words)


if __name__ == "__main__":
    app.main()
