"""Switches a lamp on while there is motion. A button overrides the sensor for a limited time."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from house import Reader, app, zigbee_devices
from postrider import Context, on
from settings import BY_HAND, Motion, device_topic, load, on_each

ROOMS = load(app, Motion)
lamps = zigbee_devices("lamp", [room.lamp for room in ROOMS.values()], rest="OFF", by_hand=BY_HAND)


@dataclass
class Report:
    occupancy: bool | None = None
    presence: bool | None = None
    action: str = ""
    last_seen: str | int | None = None


@app.agent(pure=True, unattended=True)
class MotionLight(Reader):
    occupied_since: datetime | None = None
    heard: datetime | None = None
    last_seen: str | int | None = None
    overridden: bool = False

    @on_each(ROOMS, "sensor", retained=False, max_age="1m")
    def sensor(self, ctx: Context, report: Report) -> None:
        room, until = ROOMS[ctx.original_name], None
        occupied = report.occupancy if report.presence is None else report.presence
        self.expect(ctx, "occupancy or presence", occupied is not None)

        # zigbee2mqtt repeats the last value when it starts, and in the sensor's hourly battery report.
        replayed = report.last_seen is not None and report.last_seen == self.last_seen
        hourly = timedelta(minutes=45) < ctx.now - (self.heard or ctx.now) < timedelta(minutes=65)
        if not replayed:
            self.heard, self.last_seen = ctx.now, report.last_seen

        if self.occupied_since is None:
            if occupied:
                self.occupied_since, until = ctx.now, ctx.now + room.limit
        elif occupied is False:
            self.occupied_since, until = None, ctx.now + room.quiet
        elif occupied and not (replayed or hourly):
            until = max(self.occupied_since + room.limit, ctx.now + timedelta(minutes=10))

        if until and not self.overridden:
            lamps.hold(ctx, room.lamp, "ON", until)

    @on_each(ROOMS, "button", retained=False, max_age="1m")
    def button(self, ctx: Context, report: Report) -> None:
        room, state = ROOMS[ctx.original_name], report.action.upper()
        self.expect(ctx, "the action on or off", state in ("ON", "OFF"))

        if state in ("ON", "OFF"):  # not a toggle, which a duplicate would reverse
            self.overridden = True
            ctx.timer("off", room.override)
            lamps.hold(ctx, room.lamp, state, room.override)
            # A hold yields to a change by hand. This command then counts as the next such change.
            ctx.publish(f"{device_topic(room.lamp)}/set", {"state": state}, expires_in="5s")

    @on("off")
    def end_override(self, ctx: Context) -> None:
        self.overridden = False


if __name__ == "__main__":
    app.main()
