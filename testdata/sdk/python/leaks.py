"""An unattended app whose tool and handler run out of descriptors or memory."""

from __future__ import annotations

import os
import threading
from pathlib import Path

from shop import file_log

from postrider import App, Context, Failure, Result, on

app = App()
log = file_log(Path("log"))
leaked: list[int] = []
has_memory = True


def drive(how: str) -> None:
    """Hides the system's error, as many drivers do."""
    global has_memory
    has_memory = has_memory and how != "memory"
    if not has_memory:
        bytearray(1 << 60)

    if how == "threads":
        threading.stack_size(1 << 60)
    threading.Thread().start()

    try:
        while how == "descriptors":
            leaked.append(os.open(os.devnull, os.O_RDONLY))
        log(how)
    except OSError:
        raise Failure("the port is unavailable") from None


@app.tool
def port(how: str) -> None:
    drive(how)


@app.agent(unattended=True)
class Valve:
    results: str = ""

    @on("call")
    def call(self, ctx: Context, how: str) -> None:
        ctx.call(port, how)

    @on(result=port)
    def called(self, ctx: Context, result: Result) -> None:
        self.results += f"{result.status} "

    @on("step")
    def step(self, ctx: Context, how: str) -> None:
        drive(how)
        self.results += "ok "


if __name__ == "__main__":
    app.main()
