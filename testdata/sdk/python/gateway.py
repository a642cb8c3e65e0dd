"""An unattended app. Its functions log to the file "log", and some wait for the file "gate"."""

from __future__ import annotations

import sqlite3
import time
from pathlib import Path
from typing import Any

from shop import file_log

from postrider import App, Context, Result, on

app = App()
log = file_log(Path("log"))
db = sqlite3.connect(":memory:")
settings = Path(app.watch("settings"))
TARGET = settings.read_text() if settings.exists() else "17"


def await_gate() -> None:
    while not Path("gate").exists():
        time.sleep(0.01)


@app.tool(concurrency=1)
def port(how: str) -> None:
    db.execute("SELECT 1")
    log(how)
    if how == "lose":
        raise TimeoutError
    if how == "hang":
        await_gate()
        log("late")


@app.tool
def siren() -> None:
    log("siren")


@app.agent(unattended=True)
class Valve:
    flow: float = 0
    results: str = ""
    targets: str = ""
    connects: int = 0

    @on("report")
    def report(self, ctx: Context, report: Any) -> None:
        log("report")
        self.flow = report["meter"]["flow"]

    @on("act")
    def act(self, ctx: Context, how: str) -> None:
        ctx.call(port, how)

    @on(result=port)
    def acted(self, ctx: Context, result: Result) -> None:
        self.results += f"{result.status} "

    @on("alarm")
    def alarm(self, ctx: Context) -> None:
        ctx.call(siren, parallel=True)

    @on("target")
    def target(self, ctx: Context) -> None:
        self.targets += f"{TARGET} "

    @on("occupy")
    def occupy(self, ctx: Context) -> None:
        log("occupied")
        await_gate()

    @on(connect=True, run="*")
    def connected(self, ctx: Context) -> None:
        self.connects += 1


@app.agent
class Room:
    seen: str = ""

    @on("room/button", run="r", retained=False, max_age="1h")
    def press(self, ctx: Context) -> None:
        self.seen += "press "

    @on("room/+", run="r", retained=True, latest=True)
    def show(self, ctx: Context, value: str) -> None:
        self.seen += f"{value} "


if __name__ == "__main__":
    app.main()
