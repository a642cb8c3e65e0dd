"""The app of TestGatewayScenario: irrigation, a pond, an entry alarm, a polled meter and leak notifications.

It relies on the node. Do not add checks for duplicates, locks, socket timeouts or exception handlers: they would hide
the faults that the test looks for. Devices number their reports, and each action carries the number of its cause.
"""

import contextlib
import os
import socket
from typing import Any

from postrider import App, Context, Failure, Result, Timeout, Workflow, on

UNATTENDED = os.environ["UNATTENDED"] == "true"
POLL = float(os.environ["POLL"])  # seconds
WATERING, ENTRY_DELAY = "600ms", "800ms"
OPENING = "wide"  # the test edits this line

app = App()
valves = app.devices("valve", ["drip"], command="devices/{}", report="{}/state", rest="close", retry="1s")


def request(service: str, command: str, number: int) -> int:
    """Sends one line to a service, whose address is in the environment, and returns its answer."""
    host, port = os.environ[service].split(":")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(f"{command} {number}\n".encode())
        answer = connection.makefile().readline()

    if answer == "busy\n":
        raise Failure(f"{service} is busy")
    return int(answer)


@app.tool
def open_valve(watering: int) -> None:
    request("VALVE", "prime", watering)
    request("VALVE", "open", watering)


@app.tool(idempotent=True)
def close_valve(watering: int) -> None:
    request("VALVE", "close", watering)


@app.tool
def open_sluice(filling: int, opening: str) -> None:
    request("SLUICE", opening, filling)
    request("SLUICE", "open", filling)


@app.tool
def rinse_sluice(filling: int) -> None:
    request("SLUICE", "rinse", filling)


@app.tool(idempotent=True)
def close_sluice(filling: int) -> None:
    request("SLUICE", "close", filling)


@app.tool(idempotent=True, concurrency=1)
def read_meter(register: str, poll: int) -> int:
    measurement = request("METER", register, poll)
    return request("METER", "fetch", measurement)


@app.tool
def notify(kind: str, report: int) -> None:
    request("NOTIFIER", kind, report)


@app.tool(approve=True)
def send_guard(entry: int) -> None:
    request("NOTIFIER", "guard", entry)


@app.agent(unattended=UNATTENDED, pure=True)
class Lawn:
    """Its sprinkler takes plain MQTT messages, and its drip valve is held."""

    watering: int = 0
    open: bool = False
    flow: float = 0.0

    @on("lawn/dry")
    @on("lawn.dry")
    def dry(self, ctx: Context, report: int) -> None:
        ctx.emit("lawn.dry", report)
        if not self.open:
            self.watering, self.open = report, True
            self.set_valve(ctx)
            ctx.timer("close", WATERING)
            valves.hold(ctx, "drip", "open", WATERING)
            ctx.emit("lawn.opened", report)

    @on("close")
    def close(self, ctx: Context) -> None:
        self.open = False
        self.set_valve(ctx)
        ctx.emit("lawn.closed", self.watering)

    @on("lawn/flow")
    def measured(self, ctx: Context, report: dict[str, Any]) -> None:
        ctx.emit("lawn.flow", report["number"])
        self.flow = report["flow"]

    @on(connect=True)
    def set_valve(self, ctx: Context) -> None:
        ctx.publish("devices/sprinkler", f"{'open' if self.open else 'close'} {self.watering}", retain=True)


@app.agent(unattended=UNATTENDED)
class Orchard:
    """Tools drive its valve."""

    watering: int = 0
    open: bool = False

    @on("orchard/dry")
    @on("orchard.dry")
    def dry(self, ctx: Context, report: int) -> None:
        ctx.emit("orchard.dry", report)
        if not self.open:
            self.watering, self.open = report, True
            ctx.call(open_valve, report)
            ctx.timer("close", WATERING)
            ctx.emit("orchard.opened", report)

    @on("close")
    def close(self, ctx: Context) -> None:
        ctx.call(close_valve, self.watering)

    @on(result=close_valve)
    def closed(self, ctx: Context, result: Result) -> None:
        if result.ok:
            self.open = False
            ctx.emit("orchard.closed", self.watering)
        else:
            ctx.timer("close", "1s")


@app.workflow(unattended=UNATTENDED)
async def fill(ctx: Workflow, order: tuple[int, str]) -> None:
    """Opens the sluice until the pond is full, or the time is up."""
    filling, limit = order
    ctx.emit("fill.started", filling)
    ctx.undo(ctx.send, "pond", "pond", "ended", filling)
    ctx.undo(close_sluice, filling)

    await ctx.call(open_sluice, filling, OPENING)
    ctx.publish("devices/panel", f"filling {filling}")
    with contextlib.suppress(Timeout):
        await ctx.select("full", "rain", timeout=limit)

    await ctx.call(rinse_sluice, filling)
    await ctx.call(close_sluice, filling)
    ctx.send("pond", "pond", "ended", filling)


@app.agent(unattended=UNATTENDED)
class Pond:
    """Starts one workflow at a time. An operator may start others."""

    filling: int = 0

    @on("pond/low")
    @on("pond.low")
    def low(self, ctx: Context, report: int) -> None:
        ctx.emit("pond.low", report)
        if not self.filling:
            self.filling = report
            ctx.send("fill", f"fill-{report}", "start", (report, WATERING))

    @on("ended")
    def ended(self, ctx: Context, filling: int) -> None:
        ctx.emit("fill.ended", filling)
        if filling == self.filling:
            self.filling = 0


@app.agent(unattended=UNATTENDED)
class Alarm:
    entry: int = 0

    @on("door/opened")
    @on("door.opened")
    def opened(self, ctx: Context, report: int) -> None:
        ctx.emit("door.opened", report)
        if not self.entry:
            self.entry = report
            ctx.timer("sound", ENTRY_DELAY)
            ctx.emit("alarm.started", report)

    @on("door/code")
    @on("door.code")
    def disarm(self, ctx: Context, report: int) -> None:
        ctx.emit("door.code", report)
        if self.entry:
            ctx.cancel("sound")
            ctx.emit("alarm.disarmed", self.entry)
            self.entry = 0

    @on("sound")
    def sound(self, ctx: Context) -> None:
        ctx.publish("devices/siren", f"sound {self.entry}")
        ctx.call(send_guard, self.entry, timeout="1h")
        ctx.call(notify, "intruder", self.entry, parallel=True)
        ctx.emit("alarm.sounded", self.entry)
        self.entry = 0


@app.agent(unattended=UNATTENDED)
class Meter:
    """Each register has a run, and they share one line."""

    polls: int = 0

    @on(schedule=f"@every {POLL}s", run="volume")
    @on(schedule=f"@every {POLL}s", run="pressure")
    def poll(self, ctx: Context) -> None:
        self.polls += 1
        ctx.call(read_meter, ctx.run_name, self.polls, timeout=0.9 * POLL)

    @on(result=read_meter)
    def read(self, ctx: Context, result: Result) -> None:
        if result.ok:
            ctx.emit("meter.read", result.result)


@app.agent(unattended=UNATTENDED)
class Cellar:
    @on("cellar/leak")
    @on("cellar.leak")
    def leak(self, ctx: Context, report: int) -> None:
        ctx.emit("cellar.leak", report)
        ctx.call(notify, "leak", report)

    @on(result=notify)
    def notified(self, ctx: Context, result: Result) -> None:
        ctx.emit("cellar.notified", subject=result.status)


@app.agent(unattended=UNATTENDED, pure=True)
class Tank:
    @on("tank/level")
    def level(self, ctx: Context, level: int) -> None:
        ctx.publish("devices/display", f"show {level}")
        ctx.emit("tank.level", level)

    @on(connect=True)
    def announce(self, ctx: Context) -> None:
        ctx.publish("devices/discovery", "tank", retain=True)


@app.agent(unattended=UNATTENDED, pure=True)
class Heater:
    """Each heater has a run, which knows its desired state."""

    celsius: int = 0

    @on("dial/+", run="{1}")
    def turned(self, ctx: Context, celsius: int) -> None:
        self.celsius = celsius
        self.set_heater(ctx)

    @on(connect=True, run="*")
    def set_heater(self, ctx: Context) -> None:
        ctx.publish(f"devices/{ctx.run_name}", f"heat {self.celsius}", retain=True)


@app.agent(unattended=UNATTENDED, pure=True)
class Weather:
    """Each station has a run. Only TestGatewaySoak has stations."""

    rain: int = 0

    @on("weather/+", run="weather-{1}")
    def measured(self, ctx: Context, report: dict[str, Any]) -> None:
        self.rain += int(report["rain"])
        ctx.timer("silence", "1d")
        if report["number"] % 20 == 0:
            ctx.publish("devices/gauge", f"show {self.rain}")
            ctx.emit(f"rain.{ctx.run_name}", self.rain)

    @on("silence")
    def silence(self, ctx: Context) -> None:
        ctx.emit("weather.silent")


if __name__ == "__main__":
    app.main()
