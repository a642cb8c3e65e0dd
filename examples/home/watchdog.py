"""Reports a device that has gone silent or has never reported, and its return."""

from dataclasses import dataclass
from datetime import timedelta

from house import Reader, app
from postrider import Context, on
from settings import NOTIFY, Watchdog, load, on_each

DEVICES = load(app, Watchdog)


@dataclass
class Report:
    last_seen: str | int | None = None


@app.agent(pure=True, unattended=True)
class Silence(Reader):
    phase: str = "new"  # or watching, or silent
    last_seen: str | int | None = None

    @on_each(DEVICES, connect=True)
    def start(self, ctx: Context) -> None:
        if self.phase == "new":  # a reconnection must not postpone the alarm
            self.watch(ctx)

    @on_each(DEVICES, "device", retained=False)  # a retained report is no sign of life
    def report(self, ctx: Context, report: Report) -> None:
        self.expect(ctx, "last_seen", report.last_seen is not None)
        if report.last_seen and report.last_seen == self.last_seen:
            return  # nor is a report from zigbee2mqtt's cache
        if self.phase == "silent":
            ctx.publish(NOTIFY, f"{DEVICES[ctx.original_name].name} is back")

        self.last_seen = report.last_seen
        self.watch(ctx)

    @on("silent")
    def silent(self, ctx: Context) -> None:
        if ctx.original_name not in DEVICES:  # an edit has removed it
            self.phase = "new"
        elif ctx.late > timedelta(minutes=1):  # the node was down, and may have missed the reports
            self.watch(ctx)
        else:
            self.phase = "silent"
            ctx.publish(NOTIFY, f"{DEVICES[ctx.original_name].name} is silent")

    def watch(self, ctx: Context) -> None:
        self.phase = "watching"
        ctx.timer("silent", DEVICES[ctx.original_name].silence)


if __name__ == "__main__":
    app.main()
