"""Controls zigbee2mqtt radiator valves. README.md shows how to start it."""

import os
from dataclasses import dataclass, field

from postrider import App, Context, on

DAY, NIGHT = 21, 17  # setpoints in °C
SILENCE = os.environ.get("SILENCE", "2h")  # a valve that reports nothing for this long is silent

app = App()


@dataclass
class Report:
    local_temperature: float | None = None


@app.agent(pure=True, unattended=True)  # its handlers act only through ctx, and no failure stops it
class Thermostat:
    """Each valve has its own run."""

    topic: str = ""
    celsius: float | None = None
    silent: bool = False

    @on("zigbee2mqtt/+", run="valve-{1}", retained=False)  # a retained report is no sign of life
    def report(self, ctx: Context, report: Report) -> None:
        if report.local_temperature is None:
            return  # another kind of device
        if not self.topic:
            ctx.send("house", "house", "join", ctx.run_name)
        if report.local_temperature != self.celsius:
            ctx.emit("temperature.changed", {"celsius": report.local_temperature})
        if self.silent:
            ctx.emit("valve.recovered")

        self.topic, self.celsius, self.silent = ctx.topic, report.local_temperature, False
        ctx.timer("silence", SILENCE)  # each report replaces the timer

    @on("silence")
    def silence(self, ctx: Context) -> None:
        self.silent = True
        ctx.emit("valve.silent", {"last_celsius": self.celsius})

    @on("setpoint")
    def setpoint(self, ctx: Context, celsius: int) -> None:
        ctx.publish(f"{self.topic}/set", {"occupied_heating_setpoint": celsius})
        ctx.emit("setpoint.changed", {"celsius": celsius})


@app.agent(unattended=True)
class House:
    """One run knows all valves, and switches them between day and night."""

    setpoint: int = DAY
    valves: list[str] = field(default_factory=list)

    @on("join")
    def join(self, ctx: Context, valve: str) -> None:
        if valve not in self.valves:
            self.valves.append(valve)
        ctx.send("thermostat", valve, "setpoint", self.setpoint)

    # After downtime, the latest tick of each schedule arrives, in the order of their times.
    @on(schedule="CRON_TZ=Europe/Berlin 0 6 * * *")
    @on("day")
    def day(self, ctx: Context) -> None:
        self.switch(ctx, DAY)

    @on(schedule="CRON_TZ=Europe/Berlin 0 22 * * *")
    @on("night")
    def night(self, ctx: Context) -> None:
        self.switch(ctx, NIGHT)

    def switch(self, ctx: Context, celsius: int) -> None:
        self.setpoint = celsius
        for valve in self.valves:
            ctx.send("thermostat", valve, "setpoint", celsius)


if __name__ == "__main__":
    app.main()
