"""Switches a lamp on while there is motion. A button overrides the sensor for a limited time."""

from dataclasses import dataclass

from postrider import App, Context, on
from settings import Motion, load, on_each

app = App(strict=True)
ROOMS = load(app, Motion)


@dataclass
class Report:
    occupancy: bool | None = None
    action: str = ""


@app.agent(pure=True, unattended=True)
class MotionLight:
    state: str = "OFF"
    mode: str = "vacant"  # or occupied, or override

    @on_each(ROOMS, "sensor", retained=False, max_age="1m")
    def sensor(self, ctx: Context, report: Report) -> None:
        room = ROOMS[ctx.original_name]
        if report.occupancy and self.mode != "override":
            self.state, self.mode = "ON", "occupied"
            ctx.timer("off", "1h", room.lamp)  # in case the end of the motion is never reported
            self.command(ctx)
        elif report.occupancy is False and self.mode == "occupied":  # each battery report repeats the value
            self.mode = "vacant"
            ctx.timer("off", room.quiet, room.lamp)

    @on_each(ROOMS, "button", retained=False, max_age="1m")
    def button(self, ctx: Context, report: Report) -> None:
        room = ROOMS[ctx.original_name]
        if report.action in ("on", "off"):  # not a toggle, which a duplicate would reverse
            self.state, self.mode = report.action.upper(), "override"
            ctx.timer("off", room.override, room.lamp)
            self.command(ctx)

    @on("off")  # the timer carries the lamp, because an edit may have removed the room
    def off(self, ctx: Context, lamp: str) -> None:
        self.state, self.mode = "OFF", "vacant"
        ctx.publish(f"{lamp}/set", {"state": "OFF"})

    @on_each(ROOMS, connect=True)
    @on_each(ROOMS, schedule="@every 5m")  # zigbee2mqtt or the lamp may have missed a command
    def command(self, ctx: Context) -> None:
        ctx.publish(f"{ROOMS[ctx.original_name].lamp}/set", {"state": self.state}, expires_in="1m")


if __name__ == "__main__":
    app.main()
