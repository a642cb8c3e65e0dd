"""The app of ../scenarios.json and the stored journals. It must do exactly what its JavaScript twin does."""

from __future__ import annotations

import json
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from postrider import App, Context, Failure, Result, Timeout, Workflow, on


@dataclass
class Order:
    id: str
    customer: str
    cents: int


@dataclass
class Decision:
    ok: bool


@dataclass
class Motion:
    occupancy: bool


# Logs that a tool or a function has run, and returns how often it has, including this time.
Log = Callable[[str], int]


def build(version: int, log: Log) -> App:
    """Version 2 inserts a call into the order without a guard, and version 3 with one. Both fix the workflow buggy."""
    app = App()

    def act(tool: str, o: Order) -> None:
        """An order whose ID has "refuse-TOOL" or "lose-TOOL" fails in that tool, and with "-once" only the first time."""
        first = log(f"{tool} {o.id}") == 1
        if first or f"-{tool}-once" not in o.id:
            if f"refuse-{tool}" in o.id:
                raise Failure(f"{tool} refused")
            if f"lose-{tool}" in o.id:
                raise TimeoutError("read timed out")

    def declare(name: str, idempotent: bool = False, approve: bool = False) -> Callable[[Order], str]:
        def tool(o: Order) -> str:
            act(name, o)
            return f"{name} done"

        return app.tool(name=name, idempotent=idempotent, approve=approve)(tool)

    reserve, release, refund = declare("reserve"), declare("release"), declare("refund")
    ship, notify, fraud = declare("ship"), declare("notify"), declare("fraud")
    stock, payout = declare("stock", idempotent=True), declare("payout", approve=True)

    @app.tool
    def price(o: Order) -> int:
        if "refuse-price" in o.id:
            await_lines(f"stock {o.id}", f"fraud {o.id}")
        act("price", o)
        return o.cents

    @app.tool
    def charge(o: Order, cents: int) -> str:
        act("charge", o)
        return f"charged {cents}"

    @app.tool
    def echo(value: Any) -> Any:
        log("echo")
        return value

    @app.workflow
    async def order(ctx: Workflow, o: Order) -> str:
        cents, _, _ = await ctx.gather(ctx.call(price, o), ctx.call(stock, o), ctx.call(fraud, o))
        if not await ctx.ask("credit", o.customer, "check", cents, timeout="1h"):
            raise Failure("no credit")
        await ctx.call(reserve, o)
        ctx.undo(release, o)
        if version == 2 or (version == 3 and ctx.changed("notify")):
            await ctx.call(notify, o)
        await ctx.call(charge, o, cents)
        ctx.undo(refund, o)
        if not (await ctx.receive("decision", Decision, timeout="1d")).ok:
            raise Failure("refused")
        return await ctx.call(ship, o)

    @app.workflow
    async def parent(ctx: Workflow, o: Order) -> Any:
        return {"child": await ctx.ask("pay", o.id + "-child", "start", o)}

    @app.workflow
    async def pay(ctx: Workflow, o: Order) -> str:
        await ctx.call(reserve, o)
        ctx.undo(release, o)
        return await ctx.call(payout, o, timeout="200ms" if "hurry" in o.id else None)

    @app.workflow
    async def persist(ctx: Workflow, o: Order) -> str:
        return await ctx.call(ship, o, retry=2, backoff="50ms")

    @app.workflow
    async def forget(ctx: Workflow, o: Order) -> str:
        ctx.call(notify, o)
        return "sent"

    @app.workflow
    async def valve(ctx: Workflow, duration: str) -> None:
        ctx.publish("valve/set", "open")
        try:
            await ctx.sleep(duration)
        finally:
            ctx.publish("valve/set", "closed")

    @app.workflow
    async def rent(ctx: Workflow, o: Order) -> None:
        ctx.undo(ctx.send, "credit", o.customer, "return", o.cents)
        await ctx.ask("credit", o.customer, "check", o.cents, timeout="1h")
        await ctx.call(reserve, o)
        ctx.undo(release, o)
        lock = {"state": "open"}
        ctx.publish("locker/set", lock)
        lock["state"] = "closed"
        ctx.undo(ctx.publish, "locker/set", lock, expires_in="1h")
        lock["state"] = "changed too late"
        if not await ctx.receive("decision"):
            raise Failure("refused")

    @app.workflow
    async def impatient(ctx: Workflow) -> str:
        try:
            await ctx.receive("decision", timeout="100ms")
        except Timeout as timeout:
            return str(timeout)
        return "decided"

    @app.workflow
    async def branches(ctx: Workflow, o: Order) -> None:
        async def branch(name: str) -> None:
            try:
                await ctx.receive(name)
            finally:
                ctx.emit("left", name)

        await ctx.call(reserve, o)
        ctx.undo(release, o)
        await ctx.gather(branch("a"), branch("b"))

    @app.workflow
    async def quiz(ctx: Workflow) -> Any:
        await ctx.receive("go")
        return (await ctx.receive("answer", match=lambda answer: answer["question"] == 2))["text"]

    @app.workflow
    async def late(ctx: Workflow) -> bool:
        await ctx.receive("go")
        return (await ctx.receive("decision", Decision)).ok

    @app.workflow
    async def buggy(ctx: Workflow, o: Order) -> int:
        await ctx.call(reserve, o)
        ctx.undo(release, o)
        reading = await ctx.receive("reading")
        if version == 1:
            raise KeyError("celsius")
        return int(reading["degrees"])

    @app.workflow
    async def draw(ctx: Workflow) -> list[int]:
        def number(name: str) -> int:
            return log(f"draw {name}")

        numbers = [await ctx.run(number, "a"), await ctx.run(number, "a")]
        await ctx.receive("go")
        return [*numbers, await ctx.run(number, "a")]

    @app.workflow
    async def total(ctx: Workflow, sum: int) -> int:
        await ctx.receive("go")
        n = await ctx.receive("add", int)
        if n == 0:
            return sum
        ctx.restart(sum + n)

    @app.workflow
    async def mirror(ctx: Workflow, value: Any) -> Any:
        copy = await ctx.call(echo, value)
        await ctx.receive("go")
        return [value, copy]

    @app.agent(pure=True)
    class Credit:
        used: int = 0

        @on("check")
        def check(self, ctx: Context, cents: int) -> bool:
            self.used += cents
            if cents < 0:
                raise Failure("negative amount")
            return self.used <= 5000

        @on("return")
        def give_back(self, ctx: Context, cents: int) -> None:
            self.used -= cents

    @app.agent(pure=True)
    class Light:
        visits: int = 0
        rooms: list[str] = field(default_factory=list)

        @on("hall/motion/+")
        @on("hall/+/east")
        def motion(self, ctx: Context, m: Motion) -> None:
            if m.occupancy:
                self.visits += 1
                self.rooms.append(ctx.topic)
                ctx.publish("hall/lamp/set", {"state": "ON"}, expires_in="30s")
                ctx.timer("off", "1h")

        @on("hurry")
        def hurry(self, ctx: Context) -> None:
            ctx.timer("off", "100ms")

        @on("off")
        def off(self, ctx: Context) -> None:
            ctx.publish("hall/lamp/set", {"state": "OFF"})

    @app.agent
    class Meter:
        last: float = 0

        @on("meters/+/watts", run="meter-{1}")
        def watts(self, ctx: Context, watts: float) -> None:
            self.last = watts

        @on("report")
        def report(self, ctx: Context) -> None:
            ctx.call(echo, self.last)

        @on(result=echo)
        def reported(self, ctx: Context, outcome: Result) -> None:
            ctx.emit("reported", outcome.result)
            ctx.done()

    return app


def await_lines(*lines: str) -> None:
    """On a node, waits for the other calls of a gather. An earlier failure would withdraw them."""
    path = Path(os.environ.get("SHOP_DIR", "")) / "log"
    while "SHOP_DIR" in os.environ and not (path.exists() and set(lines) <= set(path.read_text().splitlines())):
        time.sleep(0.005)


def file_log(path: Path) -> Log:
    lock = threading.Lock()

    def log(line: str) -> int:
        with lock:
            with path.open("a") as file:
                file.write(line + "\n")
            return path.read_text().splitlines().count(line)

    return log


if __name__ == "__main__":
    directory = Path(os.environ["SHOP_DIR"])
    build(json.loads((directory / "version").read_text()), file_log(directory / "log")).main()
