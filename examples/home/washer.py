"""Reports that a washer has finished, once its plug has measured little power for a while."""

from dataclasses import dataclass
from datetime import timedelta

from house import Reader, app
from postrider import Context, on
from settings import NOTIFY, Washer, load, on_each

WASHERS = load(app, Washer)


@dataclass
class Report:
    power: float | None = None


@app.agent(pure=True, unattended=True)
class Laundry(Reader):
    phase: str = "idle"  # or running, or quiet

    @on_each(WASHERS, "plug", retained=True)
    def report(self, ctx: Context, report: Report) -> None:
        self.expect(ctx, "power", report.power is not None)
        if report.power is None:
            return

        washer = WASHERS[ctx.original_name]
        if report.power > (washer.start_watts if self.phase == "idle" else washer.idle_watts):
            self.phase = "running"
            ctx.cancel("finished")
        elif self.phase == "running":
            self.phase = "quiet"
            ctx.timer("finished", washer.quiet, washer.name)

    @on("finished")
    def finished(self, ctx: Context, name: str) -> None:
        if ctx.late > timedelta(minutes=1):  # the node was down, and may have missed the end of a pause
            ctx.timer("finished", "5m", name)
        else:
            self.phase = "idle"
            ctx.publish(NOTIFY, f"{name} has finished")


if __name__ == "__main__":
    app.main()
