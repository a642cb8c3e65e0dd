"""A workflow whose charge always has an unknown outcome. The tools log to the file "log"."""

from __future__ import annotations

from pathlib import Path

from shop import file_log

from postrider import App, Workflow

app = App()
log = file_log(Path("log"))


@app.tool
def charge() -> str:
    log("charge")
    raise TimeoutError("read timed out")


@app.tool
def refund() -> None:
    log("refund")


@app.workflow
async def order(ctx: Workflow) -> str:
    receipt = await ctx.call(charge)
    ctx.undo(refund)
    await ctx.receive("delivered")
    return receipt


if __name__ == "__main__":
    app.main()
