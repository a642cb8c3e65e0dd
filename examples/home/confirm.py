"""Sends a command up to three times, and reports a switch that does not confirm it.

One run takes all requests for a switch, so a new request replaces the previous one. A workflow for each request
would either skip an OFF while ON awaits its confirmation, or could send the two in the wrong order.
"""

from dataclasses import dataclass
from datetime import timedelta
from typing import Literal

from postrider import App, Context, on
from settings import NOTIFY, Confirm, load, on_each

app = App(strict=True)
DEVICES = load(app, Confirm)


@dataclass
class Report:
    state: str = ""


@app.agent(pure=True, unattended=True)
class Switch:
    awaited: str | None = None

    @on_each(DEVICES, "requests", retained=False, max_age="1m")
    def request(self, ctx: Context, state: Literal["ON", "OFF"]) -> None:
        self.awaited = state
        self.attempt(ctx, 1)

    @on("attempt")
    def attempt(self, ctx: Context, number: int) -> None:
        device = DEVICES[ctx.original_name]
        if number > 3 or ctx.late > timedelta(minutes=1):  # after downtime, the request is too old to retry
            ctx.publish(NOTIFY, f"{device.name} did not confirm {self.awaited}")
            self.awaited = None
        else:
            ctx.publish(f"{device.switch}/set", {"state": self.awaited}, expires_in=device.timeout)
            ctx.timer("attempt", device.timeout, number + 1)

    @on_each(DEVICES, "switch", retained=False)  # a retained report confirms nothing
    def report(self, ctx: Context, report: Report) -> None:
        if report.state == self.awaited:
            self.awaited = None
            ctx.cancel("attempt")
            ctx.emit("switch.confirmed", {"state": report.state})


if __name__ == "__main__":
    app.main()
