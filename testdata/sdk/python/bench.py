"""The app of the benchmarks."""

from __future__ import annotations

from dataclasses import dataclass

from postrider import App, Context, Workflow, on

app = App()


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


@app.workflow
async def ten(ctx: Workflow, operation: str) -> int:
    n = 0
    for _ in range(10):
        n = await (ctx.call(increment, n) if operation == "call" else ctx.run(lambda n: n + 1, n))
    return n


if __name__ == "__main__":
    app.main()
