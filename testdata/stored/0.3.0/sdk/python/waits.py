"""The app of ../waits.json. Its journals are recorded, so it must never change."""

from __future__ import annotations

import time
import uuid
from collections.abc import Awaitable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Callable

from postrider import App, Context, Failure, Result, Timeout, Workflow, current_call, on

app = App()
LOG, RECORDING = Path("log"), Path("recording")


def perform(run: str, action: str) -> str:
    """Logs an action. Its name says whether its first attempt fails, loses its answer or outlasts the recording."""
    with LOG.open("a") as log:
        log.write(f"{run} {action}\n")
    first = LOG.read_text().splitlines().count(f"{run} {action}") == 1

    if first and action == "refuse":
        raise Failure("refused")
    if first and action == "lose":
        raise TimeoutError("no answer")
    while action == "hang" and RECORDING.exists():
        time.sleep(0.1)
    return f"{action} done"


def pause_recording() -> None:
    """Keeps a journal that would otherwise last for only one step."""
    if RECORDING.exists():
        raise RuntimeError("paused for the recording")


@app.tool
def act(action: str) -> str:
    return perform(current_call().run, action)


@app.tool(idempotent=True)
def repeatable(action: str) -> str:
    return perform(current_call().run, action)


@app.tool(approve=True)
def guarded(action: str) -> str:
    return perform(current_call().run, action)


def between_actions(body: Callable[[Workflow, Any], Awaitable[Any]]) -> None:
    """Declares a workflow that has an effect of each kind before its body, and a call after it."""

    @app.workflow(name=body.__name__)
    async def workflow(ctx: Workflow, data: Any) -> Any:
        await ctx.call(act, "before")
        ctx.undo(act, "undo")
        ctx.emit("begun")
        ctx.publish("door", "open")
        ctx.send("tally", "tally", "add", 1)

        result = await body(ctx, data)
        await ctx.call(act, "after")
        return result


@between_actions
async def call(ctx: Workflow, action: str) -> Any:
    return await ctx.call(act, action, retry=1, backoff="1h")


@between_actions
async def idempotent(ctx: Workflow, action: str) -> Any:
    return await ctx.call("repeatable", {"action": action})


@between_actions
async def approval(ctx: Workflow, timeout: str | None) -> Any:
    return await ctx.call(guarded, "pay", timeout=timeout)


@between_actions
async def unawaited(ctx: Workflow, ending: str) -> Any:
    ctx.call(guarded, "pay")
    if ending == "fail":
        raise Failure("gave up")
    if ending == "restart":
        ctx.restart("return")
    return "returned"


@between_actions
async def sleep(ctx: Workflow, duration: str | None) -> Any:
    began = ctx.now
    await ctx.sleep(duration or began + timedelta(hours=1))
    return began


@between_actions
async def receive(ctx: Workflow, timeout: str | None) -> Any:
    return await ctx.receive("go", timeout=timeout)


@between_actions
async def match(ctx: Workflow, _: None) -> Any:
    await ctx.receive("go")
    return [await ctx.receive("n", int, match=lambda n: n > 1), await ctx.receive("n", int)]


@between_actions
async def ask(ctx: Workflow, timeout: str | None) -> Any:
    await ctx.ask("tally", f"{ctx.run_name}-child", "add", 1)
    await ctx.receive("go")
    return await ctx.ask("tally", f"{ctx.run_name}-child", "add", 2, timeout=timeout, answer=int)


@between_actions
async def parent(ctx: Workflow, _: None) -> Any:
    ctx.undo(guarded, "refund")
    return await ctx.ask("restart", f"{ctx.run_name}-child", "start", 0)


@between_actions
async def gather(ctx: Workflow, action: str) -> Any:
    async def branch() -> Any:
        value = await ctx.receive("go")
        return [value, await ctx.call(act, "branch")]

    return await ctx.gather(ctx.call(act, action), ctx.call(guarded, "pay"), ctx.sleep("1h"), branch())


@between_actions
async def run(ctx: Workflow, action: str) -> Any:
    result = await ctx.run(perform, ctx.run_name, action, retry=1, backoff="1h")
    pause_recording()
    return result


@between_actions
async def undo(ctx: Workflow, action: str) -> Any:
    ctx.undo(ctx.publish, "door", "closed")
    if action == "backoff":
        ctx.undo(act, "refuse", retry=1, backoff="1h")
    else:
        ctx.undo(guarded if action == "refund" else act, action)
    ctx.undo(ctx.send, "tally", "tally", "add", 100)

    await ctx.receive("go")
    raise Failure("gave up")


@between_actions
async def dispense(ctx: Workflow, action: str) -> Any:
    await ctx.call(act, "lose")
    ctx.undo(guarded, "refund")
    if action == "publish":
        ctx.publish("goods", "out")
    await ctx.receive("go")


@between_actions
async def restart(ctx: Workflow, total: int) -> Any:
    n = await ctx.receive("n", int)
    return total if n == 0 else ctx.restart(total + n)


@app.workflow
async def restarting(ctx: Workflow, again: bool) -> Any:
    if again:
        pause_recording()
        return await ctx.receive("n")

    await ctx.call(act, "before")
    await ctx.receive("go")
    ctx.restart(True)


@between_actions
async def history(ctx: Workflow, _: None) -> Any:
    """Waits with finished operations of each kind in its journal, and after a true and a false guard."""
    seen: list[Any] = [ctx.changed("early"), not RECORDING.exists() and ctx.changed("late")]
    seen.append(await ctx.run(lambda: str(uuid.uuid4())))
    seen.append(await ctx.call(act, "refuse", retry=1, backoff="1ms"))
    await ctx.sleep("1ms")

    failing: list[Callable[[], Awaitable[Any]]] = [
        lambda: ctx.receive("never", timeout="1ms"),
        lambda: ctx.call(guarded, "expire", timeout="200ms"),
        lambda: ctx.call(guarded, "pay"),
        lambda: ctx.ask("tally", "tally", "add", -1),
    ]
    for operation in failing:
        try:
            await operation()
        except Failure as failure:
            seen.append("timeout" if isinstance(failure, Timeout) else "failure")

    await ctx.receive("go")
    return seen


@dataclass
class Parcel:
    name: str
    serial: int
    kilos: float
    express: bool = False
    label: uuid.UUID = field(default_factory=uuid.uuid4)


@app.tool
def stamp(parcel: Parcel, at: datetime, price: Decimal, code: bytes, copies: int = 1) -> Parcel:
    perform(current_call().run, "stamp")
    return parcel


@app.workflow
async def values(ctx: Workflow, parcel: Parcel) -> Any:
    stamped = await ctx.call(stamp, parcel, ctx.now, Decimal("12.50"), b"\x00\xff")
    ctx.publish("parcel", stamped)
    return [parcel, stamped, await ctx.receive("go")]


@app.agent
class Tally:
    total: int = 0

    @on("add")
    def add(self, ctx: Context, n: int) -> int:
        if n < 0:
            raise Failure("negative")
        self.total += n
        return self.total

    @on("start")
    def start(self, ctx: Context) -> None:
        self.total = 1
        ctx.timer("add", "1h", 10)
        ctx.call(guarded, "pay")

    @on(result=guarded)
    def paid(self, ctx: Context, outcome: Result) -> None:
        ctx.emit("paid", outcome.result)
        ctx.done()


if __name__ == "__main__":
    app.main()
