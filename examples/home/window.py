"""Turns a room's heating off while any of its windows is open, for a limited time."""

from dataclasses import dataclass, field
from datetime import datetime

from postrider import App, Context, on
from settings import Window, load, on_each

app = App(strict=True)
ROOMS = load(app, Window)


@dataclass
class Report:
    contact: bool | None = None  # false while the window is open


@app.agent(pure=True, unattended=True)
class Heating:
    opened: dict[str, datetime] = field(default_factory=dict)  # by sensor

    @on_each(ROOMS, "sensors", retained=True)
    def window(self, ctx: Context, report: Report) -> None:
        if report.contact:
            self.opened.pop(ctx.topic, None)
        elif report.contact is False:
            self.opened.setdefault(ctx.topic, ctx.now)
        ctx.timer("command", "2s")  # so that the reports queued during downtime cause only one command

    @on("command")
    @on_each(ROOMS, connect=True)
    @on_each(ROOMS, schedule="@every 5m")  # applies the limit, and repeats a command that the valve has missed
    def command(self, ctx: Context) -> None:
        room = ROOMS[ctx.original_name]
        airing = any(sensor in room.sensors and ctx.now - since < room.limit for sensor, since in self.opened.items())
        ctx.publish(f"{room.valve}/set", {"system_mode": "off" if airing else "heat"}, expires_in="1m")


if __name__ == "__main__":
    app.main()
