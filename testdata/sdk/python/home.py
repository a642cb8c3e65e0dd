"""The app of the scenarios about devices, values and limits. It must do exactly what its JavaScript twin does."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from shop import Log, file_log

from postrider import App, Context, Result, Workflow, on


@dataclass
class Report:
    tempf: float
    battery: int = 100


@dataclass
class Paid:
    id: str


@dataclass
class Declined:
    id: str
    reason: str


@dataclass
class Price:
    amount: int

    def __post_init__(self) -> None:
        self.amount *= 100


def build(version: int, log: Log) -> App:
    """Version 2 has a schedule and a connect trigger."""
    app = App()
    declare_devices(app)
    declare_values(app, log)
    declare_limits(app)
    if version == 1:
        return app

    @app.agent
    class Clock:
        @on(connect=True, run="Front Door")
        def connect(self, ctx: Context) -> None:
            ctx.publish(f"home/{ctx.original_name}/get", "")
            ctx.done()

        @on(schedule="CRON_TZ=Europe/Berlin  @every 100ms", run="Wall Clock")
        def tick(self, ctx: Context, tick: Any) -> None:
            ctx.emit("tick", [ctx.original_name, ctx.input["source"], sorted(tick), tick["schedule"], tick["time"][-1]])
            ctx.done()

    return app


def declare_devices(app: App) -> None:
    @app.agent
    class Room:
        @on("home/+/motion", run="{1}")
        def motion(self, ctx: Context) -> None:
            ctx.publish(f"home/{ctx.original_name}/lamp", "ON")
            ctx.timer("off", "50ms")

        @on("off")
        def off(self, ctx: Context) -> None:
            ctx.publish(f"home/{ctx.original_name}/lamp", "OFF")
            ctx.emit("off", [ctx.run_name, ctx.input["source"]])

        @on("leave")
        def leave(self, ctx: Context, other: str) -> None:
            ctx.timer("off", ctx.now)
            ctx.send("room", other, "off", delay="50ms")

        @on("close")
        def close(self, ctx: Context) -> None:
            ctx.timer("off", "50ms")
            ctx.done()

    @app.agent
    class Device:
        @on("device/raw")
        def raw(self, ctx: Context) -> None:
            ctx.emit("raw", [ctx.input["data"], ctx.input.get("payload"), ctx.input["source"]])

        @on("hot")
        def event(self, ctx: Context) -> None:
            ctx.emit("event", {name: value for name, value in ctx.input.items() if name != "at"})

        @on("device/text")
        def text(self, ctx: Context, text: str | None) -> None:
            ctx.emit("text", text)

        @on("device/bytes")
        def binary(self, ctx: Context, data: bytes) -> None:
            ctx.emit("bytes", data.hex())

        @on("device/number")
        def number(self, ctx: Context, number: float | None = None) -> None:
            ctx.emit("number", number)

        @on("report")
        @on("device/report")
        def report(self, ctx: Context, report: Report) -> None:
            ctx.emit("report", [report.tempf, report.battery])


def declare_values(app: App, log: Log) -> None:
    @app.tool
    def charge(price: Price) -> Paid | Declined:
        log(f"charge {price.amount}")
        return Declined("p1", "no funds")

    @app.workflow
    async def buy(ctx: Workflow, price: Price) -> Any:
        payment = await ctx.call(charge, price)
        ctx.send("till", "till", "book", price)
        booked = await ctx.ask("till", "till", "last", answer=Price)
        return [isinstance(payment, Declined), price.amount, booked.amount]

    @app.agent
    class Till:
        prices: list[Price] = field(default_factory=list)

        @on("book")
        def book(self, ctx: Context, price: Price) -> None:
            self.prices.append(price)

        @on("last")
        def last(self, ctx: Context) -> Price:
            return self.prices[-1]


def declare_limits(app: App) -> None:
    @app.tool
    def fill(size: int, text: str) -> str:
        return text.ljust(size, "x")

    @app.agent(unattended=True)
    class Bulk:
        text: str = ""

        @on("make")
        def make(self, ctx: Context, order: tuple[str, str, int, int]) -> None:
            effect, name, size, count = order
            text = "é" * (size // 2) + "x" * (size % 2)
            for _ in range(count):
                if effect == "event":
                    ctx.emit(name, text)
                elif effect == "subject":
                    ctx.emit(name, subject=text)
                elif effect == "message":
                    ctx.publish(name, text)
                elif effect == "command":
                    ctx.send("bulk", name, "end", text)
                elif effect == "call":
                    ctx.call(fill, int(name), text)
                else:
                    self.text = text

        @on("hurry")
        def hurry(self, ctx: Context) -> None:
            ctx.send("bulk", ctx.run_name, "end")
            ctx.call("missing")

        @on("end")
        def end(self, ctx: Context) -> None:
            ctx.done()

        @on(result=fill)
        @on(result="missing")
        def result(self, ctx: Context, result: Result) -> None:
            ctx.emit("result", result.status)

    @app.workflow
    async def large(ctx: Workflow, size: int) -> str:
        return await ctx.call(fill, size, "")


if __name__ == "__main__":
    build(int(Path("version").read_text()), file_log(Path("log"))).main()
