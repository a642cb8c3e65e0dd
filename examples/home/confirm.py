"""Switches a pump on request, for a limited time, and reports a switch that does not confirm or that cuts off."""

from datetime import datetime, timedelta
from typing import Literal

from house import app, zigbee_devices
from postrider import Context, on
from settings import Confirm, load, on_each

DEVICES = load(app, Confirm)
RETRY = max((device.timeout for device in DEVICES.values()), default="10s")

# There is no by_hand, because a plug that powers up on must not leave the pump running.
plugs = zigbee_devices("plug", [device.switch for device in DEVICES.values()], rest="OFF", retry=RETRY)


@app.agent(pure=True, unattended=True)
class Switch:
    started: datetime | None = None

    @on_each(DEVICES, "requests", retained=False, max_age="1m")
    def request(self, ctx: Context, state: Literal["ON", "OFF"]) -> None:
        device = DEVICES[ctx.original_name]
        if state == "ON":
            self.started = ctx.now - ctx.late
            plugs.hold(ctx, device.switch, "ON", device.limit)
        else:
            plugs.release(ctx, device.switch)

    @on("stop")
    def stop(self, ctx: Context, arrived: datetime) -> None:
        if self.started and arrived - self.started > timedelta(seconds=1):  # a newer ON may have overtaken it
            self.request(ctx, "OFF")

    @on("attempt")
    def ignore(self, ctx: Context) -> None:
        """Takes the timer that a database of 0.4.0 may have."""


class LateStop:
    """Gets the requests without max_age, because OFF is valid at any age."""

    @on_each({f"stop.{run}": device for run, device in DEVICES.items()}, "requests", retained=False)
    def request(self, ctx: Context, state: Literal["ON", "OFF"]) -> None:
        if state == "OFF":
            ctx.send("switch", ctx.original_name.removeprefix("stop."), "stop", ctx.now - ctx.late)


if DEVICES:  # an agent needs a handler
    app.agent(pure=True, unattended=True)(LateStop)

if __name__ == "__main__":
    app.main()
