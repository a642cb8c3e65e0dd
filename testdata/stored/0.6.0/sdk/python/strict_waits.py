"""The strict app of ../waits.json. Its journals and states are recorded, so it must never change."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Callable

from postrider import App, Cancelled, Context, Devices, Failure, Workflow, current_call, on

app = App(strict=True)
LOG, RECORDING = Path("log"), Path("recording")


def perform(run: str, action: str) -> str:
    """Logs an action. Its name says whether its first attempt fails or loses its answer."""
    with LOG.open("a") as log:
        log.write(f"{run} {action}\n")
    first = LOG.read_text().splitlines().count(f"{run} {action}") == 1

    if first and action == "refuse":
        raise Failure("refused")
    if first and action == "lose":
        raise ConnectionError("no answer")
    return f"{action} done"


@app.tool
def work(action: str) -> str:
    return perform(current_call().run, action)


@app.tool(approve=True)
def checked(action: str) -> str:
    return perform(current_call().run, action)


def between_actions(body: Callable[[Workflow, Any], Awaitable[Any]], concurrent: bool = False) -> None:
    """Declares a workflow that has a call and an undo before its body, and a call after it."""

    @app.workflow(name=body.__name__, concurrent=concurrent)
    async def workflow(ctx: Workflow, data: Any) -> Any:
        await ctx.call(work, "before")
        ctx.undo(work, "undo")

        result = await body(ctx, data)
        await ctx.call(work, "after")
        return result


# Failed gathers. The input "fail" decides when a branch fails, so that no call races with the failure.


async def failing_branch(ctx: Workflow) -> Any:
    await ctx.receive("fail")
    return await ctx.call(work, "refuse")


async def acting_branch(ctx: Workflow) -> Any:
    await ctx.call(work, "lose")
    return await ctx.call(work, "branch")


async def approving_branch(ctx: Workflow) -> Any:
    await ctx.receive("go")
    return await ctx.call(checked, "late")


@between_actions
async def branches(ctx: Workflow, case: str | None) -> Any:
    ctx.undo(checked, "refund")
    payment = ctx.call(checked, "pay")
    try:
        return await ctx.gather(
            payment, acting_branch(ctx), failing_branch(ctx), approving_branch(ctx), fail_fast=case == "fast"
        )
    except Failure:
        return "recovered"


@between_actions
async def purchase(ctx: Workflow, _: None) -> Any:
    try:
        return await ctx.gather(ctx.ask("delivery", f"{ctx.run_name}-child", "start"), failing_branch(ctx))
    except Failure:
        return "recovered"


@between_actions
async def delivery(ctx: Workflow, _: None) -> Any:
    with contextlib.suppress(Cancelled):
        await ctx.call(checked, "ship")
    return await approving_branch(ctx)


# Values and questions


@dataclass
class Price:
    amount: int

    def __post_init__(self) -> None:
        self.amount *= 100


@dataclass
class Cash:
    amount: int


@dataclass
class Voucher:
    amount: int


@app.tool(approve=True)
def bill(price: Price) -> Price:
    perform(current_call().run, f"bill {price.amount}")
    return price


@app.workflow
async def converted(ctx: Workflow, price: Price) -> Any:
    """Its value is converted once, although it passes through a call, a result and an undo."""
    price.amount += 1
    billed = await ctx.call(bill, price)
    ctx.undo(bill, billed)
    raise Failure(f"billed {billed.amount}")


@app.workflow
async def selected(ctx: Workflow, payment: Cash | Voucher) -> Any:
    await ctx.receive("go")
    return type(payment).__name__


@app.agent
class Stock:
    @on("reserve")
    def reserve(self, ctx: Context, count: int) -> int:
        return count


@between_actions
async def question(ctx: Workflow, _: None) -> Any:
    child = f"{ctx.run_name}-child"
    await ctx.ask("stock", child, "reserve", 1)
    try:
        return await ctx.ask("stock", child, "reserve", await ctx.receive("count"))
    except Failure:
        return await ctx.receive("go")


# Concurrent workflows


def concurrent(body: Callable[[Workflow, Any], Awaitable[Any]]) -> None:
    between_actions(body, concurrent=True)


async def hang(run: str) -> str:
    """Outlasts the recording."""
    result = perform(run, "hang")
    if RECORDING.exists():
        await asyncio.Event().wait()
    return result


async def stall(run: str) -> None:
    """Logs only the recorded start, because a further one would race with the timeout or the cancellation."""
    if RECORDING.exists():
        perform(run, "hang")
    await asyncio.Event().wait()


@concurrent
async def overlapping(ctx: Workflow, _: None) -> Any:
    """The second function ends first, and the run takes an input while the first is in flight."""

    async def branch() -> Any:
        return [await ctx.run(perform, ctx.run_name, "read"), await ctx.receive("n")]

    return await ctx.gather(ctx.run(hang, ctx.run_name), branch())


@concurrent
async def retrying(ctx: Workflow, action: str) -> Any:
    return await ctx.run(perform, ctx.run_name, action, retry=1, backoff="1h")


@concurrent
async def giving_up(ctx: Workflow, _: None) -> Any:
    def fetch() -> None:
        perform(ctx.run_name, "fetch")
        raise LookupError("no price")

    try:
        await ctx.run(fetch, retry=1, backoff="1ms")
    except Failure as failure:
        return [failure.code, await ctx.receive("go")]


@concurrent
async def limited(ctx: Workflow, seconds: float) -> Any:
    ctx.undo(checked, "refund")
    try:
        await asyncio.wait_for(ctx.run(stall, ctx.run_name), seconds)
    except asyncio.TimeoutError:
        return ["timed out", await ctx.receive("go")]


# Devices. The delay of a repeat is beyond the time for which a test waits.

RETRY = "5m"
VALVES = ["held", "expired", "unconfirmed", "missed", "overridden", "cut-off"]
VALVES += ["locked", "unlocked", "locked-by-operator"]


@app.tool(idempotent=True)
def set_pin(pin: str, level: int) -> None:
    perform(current_call().run, f"set {level}")


def devices(group: str, names: list[str], **options: Any) -> Devices:
    return app.devices(group, names, command=group + "/{}/set", report=group + "/{}", retry=RETRY, **options)


GROUPS = {
    "valve": devices("valve", VALVES, rest="CLOSE"),
    "lamp": devices("lamp", ["by-hand"], rest="OFF", field="state", by_hand="500000h"),
    "radiator": devices("radiator", ["without-rest"]),
    "pump": devices("pump", ["auto-off"], rest="off", payload=lambda value, seconds: [value, seconds > 0]),
    "blind": devices("blind", ["travelling"], rest=0, report_on_change=True, travel="500000h"),
    "relay": app.devices("relay", ["by-tool"], command=set_pin, rest=0, retry=RETRY),
}


@app.workflow
async def holder(ctx: Workflow, hold: list[Any]) -> None:
    """Holds the device of its own name, and renews the hold until it is told to release it."""
    group, value, duration = hold
    while True:
        GROUPS[group].hold(ctx, ctx.run_name, value, duration)
        if (await ctx.select("renew", "release")).type == "release":
            return GROUPS[group].release(ctx, ctx.run_name)


@app.workflow
async def locker(ctx: Workflow, valve: str) -> None:
    GROUPS["valve"].hold(ctx, valve, "CLOSE", "500000h", lock=True)
    await ctx.receive("release")
    GROUPS["valve"].release(ctx, valve)


if __name__ == "__main__":
    app.main()
