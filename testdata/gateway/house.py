"""The app of TestGatewayDowntime. Like pumphouse.py, it relies on the node, and has no defensive code.

Its timers are so long that only the test's edits of the stored clocks make them due.
"""

import os
from datetime import timedelta

from postrider import App, Context, Result, Workflow, on

app = App()


@app.agent(unattended=True)
class Probe:
    """Tells the test that the node has received everything before a ping."""

    @on(connect=True)
    def connected(self, ctx: Context) -> None:
        ctx.publish("devices/probe", "connected")

    @on("probe/ping")
    def ping(self, ctx: Context, number: int) -> None:
        ctx.publish("devices/probe", f"pong {number}")


@app.agent(unattended=True, pure=True)
class Alarm:
    @on("alarm/+", run="{1}")
    def report(self, ctx: Context, what: str) -> None:
        if what == "entry":
            ctx.timer("siren", "1h")
        elif what == "disarm":
            ctx.cancel("siren")
            ctx.publish(f"devices/{ctx.run_name}", "disarmed")

    @on("siren")
    def siren(self, ctx: Context) -> None:
        ctx.publish(f"devices/{ctx.run_name}", "siren")


@app.workflow
async def order(ctx: Workflow) -> None:
    ctx.undo(ctx.publish, f"devices/{ctx.run_name}", "refunded")
    await ctx.receive("delivered", timeout="1h")
    ctx.publish(f"devices/{ctx.run_name}", "completed")


@app.workflow
async def parcel(ctx: Workflow) -> None:
    """An order that no rule feeds."""
    await order(ctx)


@app.agent(unattended=True)
class Courier:
    @on("courier/report")
    def forward(self, ctx: Context, what: str) -> None:
        ctx.send("parcel", "parcel", what)


@app.agent(unattended=True)
class Pump:
    """Its commands say how many hours late they are."""

    @on("pump/off-in")
    def plan(self, ctx: Context, delay: str) -> None:
        ctx.timer("off", delay)

    @on(schedule="@every 6h")
    def start(self, ctx: Context) -> None:
        ctx.publish("devices/pump", f"on {ctx.late // timedelta(hours=1)}")

    @on("off")
    def stop(self, ctx: Context) -> None:
        ctx.publish("devices/pump", f"off {ctx.late // timedelta(hours=1)}")


@app.agent(unattended=True)
class Switch:
    """Passes each message on to the device that has the name of the run."""

    @on("door/button", run="door", max_age="3h", retained=False)
    @on("gate/button", run="gate", max_age="1d", retained=False)
    @on("bell/button", run="bell")
    @on("lamp/+", run="lamp", max_age="3h", latest=True)
    @on("heating/window", run="heating", max_age="3h", retained=True)
    def forward(self, ctx: Context, command: str) -> None:
        ctx.publish(f"devices/{ctx.run_name}", command)

    @on("sprinkler")
    def sprinkler(self, ctx: Context, command: str) -> None:
        ctx.publish("devices/sprinkler", command)


@app.tool(approve=True)
def open_valve() -> None:
    """The panel shows whether the node has performed it."""


@app.agent(unattended=True)
class Garden:
    @on("water")
    def water(self, ctx: Context) -> None:
        ctx.call(open_valve, timeout="30m")
        ctx.publish("devices/hose", "on", expires_in="30m")
        ctx.publish("devices/hose", "off")

    @on(result=open_valve)
    def opened(self, ctx: Context, result: Result) -> None:
        ctx.publish("devices/panel", result.status)


if os.environ.get("SMOKE"):  # the next version of the app

    @app.agent(unattended=True)
    class Smoke:
        @on("smoke/+")
        def smoke(self, ctx: Context) -> None:
            ctx.publish("devices/horn", "on")


if __name__ == "__main__":
    app.main()
