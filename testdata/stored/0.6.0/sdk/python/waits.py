"""The app of ../waits.json. Its journals are recorded, so it must never change."""

from __future__ import annotations

import asyncio
import functools
import time
import uuid
from collections.abc import Awaitable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Callable

from postrider import App, Cancelled, Context, Failure, Result, Timeout, Uncertain, Workflow, current_call, on

app = App()
LOG, RECORDING = Path("log"), Path("recording")
LISTEN = {"message": "meters/#", "payloads": "sensors/#"}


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


def between_actions(body: Callable[[Workflow, Any], Awaitable[Any]], unattended: bool | None = None) -> None:
    """Declares a workflow that has an effect of each kind before its body, and a call after it."""

    @app.workflow(name=body.__name__, unattended=unattended, listen=LISTEN.get(body.__name__))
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


@dataclass
class Crate(Parcel):
    slats: tuple[int, ...] = ()


class Declined(Failure):
    pass


@app.tool
def decline() -> None:
    perform(current_call().run, "decline")
    raise Declined("stolen card", code="stolen", data={"last4": "4242"}, retry=False)


@dataclass
class Reading:
    liters: int
    unit: str = "l"
    id: uuid.UUID = field(default_factory=uuid.uuid4)


@app.workflow
async def notes(ctx: Workflow, reading: Reading) -> Any:
    """Waits with what JSON leaves out in its journal: a form, its own name, and the classes of a result and a failure."""
    crate = await ctx.tool(stamp)(Crate("pears", 1, 2.5, label=reading.id, slats=(1, 2)), ctx.now, Decimal(1), b"")
    ctx.tool(act).undo("undo")
    ctx.status({"liters": reading.liters})

    try:
        await ctx.tool(decline, retry=1)()
    except Declined as failure:
        await ctx.receive("go")
        return [ctx.original_name, reading, type(crate).__name__, crate, failure.code, failure.data]


@between_actions
async def select(ctx: Workflow, timeout: str | None) -> Any:
    first = await ctx.select("a", "b")
    second = await ctx.select("b", "a", timeout=timeout)
    return [first.type, first.data, second.type, second.data]


# Messages from devices, and runs that start by themselves


@between_actions
async def message(ctx: Workflow, timeout: str | None) -> Any:
    return await ctx.message(f"meters/{ctx.run_name}", int, timeout=timeout, match=lambda n: n > 1)


@between_actions
async def payloads(ctx: Workflow, _: None) -> Any:
    """Takes a message with two waits, one in each encoding, and one before it is awaited."""
    both = await ctx.gather(ctx.message("sensors/json", Reading), ctx.message("sensors/+", with_topic=True))
    texts = [await ctx.message("sensors/number", str), await ctx.message("sensors/text")]
    raw = await ctx.message("sensors/bytes", bytes)

    early = ctx.message("sensors/early")
    await ctx.receive("go")
    return [both, texts, raw.hex(), await early]


@app.workflow(topic="taps/+", overlap=False, listen="taps/+")
async def tap(ctx: Workflow, reading: Reading) -> Any:
    """The message that ends its wait must not start another run."""
    ctx.publish("seen", [ctx.topic, reading, ctx.late.total_seconds()])
    return [ctx.topic, reading, await ctx.message(ctx.topic)]


@app.workflow(topic="bells/+", overlap=True)
async def bell(ctx: Workflow, rings: int) -> Any:
    if rings > 1:
        ctx.restart(rings - 1)
    return [ctx.topic, rings, await ctx.receive("go")]


@app.workflow(topic="buttons/+", overlap=False)
async def button(ctx: Workflow, text: str) -> Any:
    pause_recording()
    return [ctx.topic, await ctx.call(act, text)]


# Later ticks would make the number of runs depend on the duration of the test.
SCHEDULE = ["@every 1s"] if RECORDING.exists() else []


@app.workflow(schedule=SCHEDULE)
async def ticked(ctx: Workflow, tick: dict[str, Any]) -> Any:
    ctx.publish("seen", [tick, ctx.late.total_seconds()])
    return [tick["schedule"], await ctx.receive("go")]


@app.workflow(schedule=SCHEDULE)
async def ticking(ctx: Workflow, tick: dict[str, Any]) -> Any:
    pause_recording()
    return tick["schedule"]


# Children, unattended workflows and aborts

unattended = functools.partial(between_actions, unattended=True)


@between_actions
async def guardian(ctx: Workflow, case: str) -> Any:
    """Its child needs an approval to finish its undo list."""
    ctx.undo(guarded, "refund")
    child, timeout = f"{ctx.run_name}-child", "5s" if case == "timeout" else None
    try:
        return await ctx.ask("undo", child, "start", "refund", timeout=timeout, detach=case == "detach")
    except Timeout:
        return await ctx.receive("go")


@unattended
async def alone(ctx: Workflow, case: str) -> Any:
    ctx.undo(guarded, "refund")
    if case == "child":
        return await ctx.ask("undo", f"{ctx.run_name}-child", "start", "refund")
    if case == "undo":
        ctx.undo(act, "refuse")
        ctx.undo(act, "lose")
        raise Failure("gave up")

    try:
        return await ctx.call(act, case)
    except Uncertain:
        await ctx.receive("go")
        raise


@unattended
async def abort(ctx: Workflow, case: str) -> Any:
    ctx.undo(ctx.publish, "door", "closed")
    ctx.undo(ctx.send, "tally", "tally", "add", 100)
    ctx.undo(guarded, "refund")
    if case == "child":
        ctx.ask("undo", f"{ctx.run_name}-child", "start", "refund")

    await ctx.receive("go", timeout="1000h")
    if case == "result":
        await ctx.call(act, "pay")
    if case == "refused":
        ctx.emit("large", "x" * 300_000)
        await ctx.receive("never")
    raise ValueError("a bug")


@between_actions
async def buggy(ctx: Workflow, _: None) -> Any:
    ctx.undo(guarded, "refund")
    ctx.call(act, "lose")
    try:
        await ctx.receive("never")
    except Cancelled:
        raise ValueError("a bug") from None


# Failed gathers. The input "fail" decides when a branch fails, so that no call races with the failure.


async def failing_branch(ctx: Workflow) -> Any:
    await ctx.receive("fail")
    return await ctx.call(act, "refuse")


async def acting_branch(ctx: Workflow) -> Any:
    await ctx.call(act, "lose")
    return await ctx.call(act, "branch")


@between_actions
async def doomed(ctx: Workflow, case: str) -> Any:
    async def waiting_branch() -> None:
        try:
            await ctx.sleep("1000h")
        except Cancelled:
            if case == "pause":
                pause_recording()
            raise

    ctx.undo(guarded, "refund")
    payment = ctx.call(guarded, "pay")
    other = ctx.ask("undo", f"{ctx.run_name}-child", "start", "refund") if case == "child" else acting_branch(ctx)
    try:
        return await ctx.gather(payment, other, failing_branch(ctx), waiting_branch())
    except Failure:
        await ctx.call(guarded, "notify")
        raise


@between_actions
async def recovering(ctx: Workflow, _: None) -> Any:
    try:
        return await ctx.gather(failing_branch(ctx), ctx.call(guarded, "pay"), ctx.sleep("1h"))
    except Failure:
        return "recovered"


@app.workflow
async def continuing(ctx: Workflow) -> Any:
    """It has acted and has no undo list, so the other branches continue."""
    await ctx.call(act, "before")
    return await ctx.gather(ctx.call(guarded, "pay"), ctx.sleep("1h"), failing_branch(ctx), acting_branch(ctx))


# asyncio. A timeout of 0.001 s fires in the recording, one of an hour at the upgrade, and a longer one never.


async def or_timeout(ctx: Workflow, awaited: Awaitable[Any]) -> Any:
    """Waits once more after a result or a timeout, so that either can be recorded."""
    try:
        result = await awaited
    except asyncio.TimeoutError:
        result = "timed out"

    await ctx.receive("end")
    return result


@between_actions
async def wait_for(ctx: Workflow, seconds: float) -> Any:
    return await or_timeout(ctx, asyncio.wait_for(ctx.call(guarded, "pay"), seconds))


@between_actions
async def wait_for_started(ctx: Workflow, case: str) -> Any:
    started = ctx.ask("undo", f"{ctx.run_name}-child", "start", "refund") if case == "child" else ctx.call(act, "lose")
    await ctx.receive("go")
    return await or_timeout(ctx, asyncio.wait_for(started, 0.001))


@between_actions
async def timeout(ctx: Workflow, seconds: float) -> Any:
    ctx.undo(guarded, "refund")
    async with asyncio.timeout(seconds):
        return await ctx.receive("go")


@between_actions
async def timeout_in_call(ctx: Workflow, _: None) -> Any:
    """The cancellation outlasts a started call, and skips the cleanup."""
    started = ctx.call(act, "lose")
    await ctx.receive("go")

    async with asyncio.timeout(0.001):
        try:
            await started
        finally:
            await ctx.call(guarded, "close")
        await ctx.receive("never")


@between_actions
async def timeout_in_run(ctx: Workflow, _: None) -> Any:
    async def block() -> None:
        async with asyncio.timeout(0.001):
            await ctx.run(lambda: time.sleep(0.01))
            await ctx.call(act, "late")

    return await or_timeout(ctx, block())


async def received(ctx: Workflow, type: str) -> Any:
    await ctx.receive(type)
    return await ctx.call(act, type)


@between_actions
async def wait(ctx: Workflow, seconds: float) -> Any:
    tasks = [asyncio.create_task(received(ctx, type)) for type in "ab"]
    done, pending = await asyncio.wait(tasks, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
    return [[task.result() for task in done], await asyncio.gather(*pending)]


@between_actions
async def as_completed(ctx: Workflow, seconds: float) -> Any:
    return [await first for first in asyncio.as_completed([received(ctx, type) for type in "ab"], timeout=seconds)]


@between_actions
async def shield(ctx: Workflow, _: None) -> Any:
    task = asyncio.create_task(received(ctx, "a"))
    return [await or_timeout(ctx, asyncio.wait_for(asyncio.shield(task), 0.001)), await task]


@between_actions
async def task(ctx: Workflow, case: str) -> Any:
    tasks = [asyncio.create_task(acting_branch(ctx)), asyncio.create_task(asyncio.sleep(3600, "slept"))]
    await ctx.receive("go")
    if case == "return":
        return "returned"

    if case == "cancel":
        tasks[0].cancel()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    return ["cancelled" if isinstance(result, asyncio.CancelledError) else result for result in results]


@between_actions
async def task_group(ctx: Workflow, _: None) -> Any:
    async with asyncio.TaskGroup() as group:
        group.create_task(failing_branch(ctx))
        group.create_task(acting_branch(ctx))


@between_actions
async def asyncio_gather(ctx: Workflow, _: None) -> Any:
    return await asyncio.gather(failing_branch(ctx), acting_branch(ctx), ctx.call(guarded, "pay"))


@between_actions
async def lock(ctx: Workflow, _: None) -> Any:
    turn = asyncio.Lock()
    queue: asyncio.Queue[str] = asyncio.Queue()

    async def produce(action: str) -> None:
        async with turn:
            await queue.put(await ctx.call(guarded, action))

    async def consume() -> list[str]:
        return [await queue.get() for _ in range(3)]

    return await asyncio.gather(consume(), *map(produce, "abc"))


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


@app.agent(unattended=True)
class Siren:
    levels: dict[int, Decimal] = field(default_factory=dict)

    @on("sirens/+", run="handler-{1}")
    def sound(self, ctx: Context, level: Decimal) -> None:
        self.levels[len(self.levels)] = level
        if level:
            ctx.call(guarded, "sound", parallel=True)

    @on(result=guarded)
    def sounded(self, ctx: Context, outcome: Result) -> None:
        ctx.emit("sounded", [outcome.result, repr(self.levels)])
        ctx.done()


if __name__ == "__main__":
    app.main()
