"""The app of TestGatewayDevices. drip.mjs is the same."""

import os
import time
from pathlib import Path

from postrider import App, Workflow

app = App()


@app.tool(idempotent=True)
def set_pin(pin: str, level: int) -> None:
    Path(os.environ["PINS"], pin).write_text(str(level))


valves = app.devices("valve", ["drip"], command="devices/{}", report="{}/state", rest="close", retry="500ms")
pumps = app.devices("pump", ["17"], command=set_pin, rest=0, retry="500ms")


@app.workflow(topic="garden/water", overlap=False, max_age="1m", unattended=True)
async def water(ctx: Workflow) -> None:
    valves.hold(ctx, "drip", "open", "1h")
    pumps.hold(ctx, "17", 1, "1h")
    await ctx.sleep("1h")


def take_sample() -> None:
    """Lasts until the test removes its file."""
    busy = Path(os.environ["PINS"], "sampling")
    busy.touch()
    while busy.exists():
        time.sleep(0.05)


@app.workflow
async def sample(ctx: Workflow) -> None:
    await ctx.run(take_sample)


if __name__ == "__main__":
    app.main()
