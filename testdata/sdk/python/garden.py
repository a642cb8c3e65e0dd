"""The app of the scenarios about starts and topic waits. It must do exactly what its JavaScript twin does."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

from shop import Log, file_log

from postrider import App, Timeout, Workflow


@dataclass
class Reading:
    liters: int
    unit: str = "l"


def build(version: int, log: Log) -> App:
    """Version 2 has another match, version 3 has lost a listen filter, and version 4 has a schedule."""
    app = App()
    wanted = "ON" if version == 2 else "OPEN"

    @app.tool(approve=True)
    def prime() -> None:
        log("prime")

    @app.workflow(listen=[] if version == 3 else "valves/+/state", unattended=True)
    async def valve(ctx: Workflow, timeout: str) -> None:
        base = f"valves/{ctx.run_name}"
        ctx.status("opening")
        ctx.undo(ctx.publish, f"{base}/set", "CLOSE")
        ctx.publish(f"{base}/set", "OPEN")
        try:
            await ctx.message(f"{base}/state", timeout=timeout, match=lambda state: state == wanted)
            ctx.status("open")
        except Timeout:
            ctx.status("alarm")
        await ctx.receive("end")

    @app.workflow(listen=["meters/#", "meters/+"], unattended=True)
    async def meter(ctx: Workflow, case: str) -> Any:
        if case == "both":
            return await ctx.gather(ctx.message("meters/1", Reading), ctx.message("meters/+"))
        if case == "text":
            topic, text = await ctx.message("meters/+", str, with_topic=True, match=lambda m: m[0] != "meters/1")
            return [topic, text]

        wait = ctx.message("meters/1")
        await ctx.call(prime)
        if case == "bug":
            ctx.status(0)
            raise ValueError
        return [await wait, await ctx.message("meters/1")] if case == "early" else None

    @app.workflow(topic=["taps/+", "taps/#"], overlap=False, listen="taps/+", max_age="1m")
    async def tap(ctx: Workflow, liters: int) -> None:
        ctx.publish("seen", [ctx.topic, liters])
        if liters < 0:
            ctx.restart(-liters)
        ctx.publish("seen", await ctx.message(ctx.topic or "taps/manual", timeout="1h"))

    @app.workflow(topic="bell", overlap=True)
    async def bell(ctx: Workflow) -> None:
        ctx.publish("seen", ctx.topic)
        await ctx.sleep("1h")

    @app.workflow(schedule="@every  1h" if version == 4 else [])
    async def hourly(ctx: Workflow, tick: dict[str, Any]) -> None:
        ctx.publish("seen", [tick["missed"], ctx.late.seconds])
        await ctx.sleep("90m")

    return app


if __name__ == "__main__":
    build(int(Path("version").read_text()), file_log(Path("log"))).main()
