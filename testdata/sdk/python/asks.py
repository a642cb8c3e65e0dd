"""A workflow and a handler that share a node with their twins in JavaScript and Go, and pass an errand to each other."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from shop import file_log

from postrider import App, Context, Failure, Uncertain, Workflow, on

app = App()
log = file_log(Path("log"))


@dataclass
class Errand:
    via: list[str]
    end: str


@app.tool(name="python-act")
def act(name: str) -> None:
    log(f"python {name}")
    if name == "lose":
        raise ConnectionError


@app.agent(name="python-desk")
class Desk:
    @on("start")
    def answer(self, ctx: Context, errand: Errand) -> list[str]:
        if errand.end == "fail":
            raise Failure("declined", code="no_funds")
        return ["python-desk"]


@app.workflow(name="python", unattended=True)
async def run_errand(ctx: Workflow, errand: Errand) -> list[str]:
    await ctx.call(act, "open")
    ctx.undo(act, "close")

    if errand.via:
        try:
            rest = Errand(errand.via[1:], errand.end)
            return ["python", *await ctx.ask(errand.via[0], f"{ctx.run_name}-child", "start", rest)]
        except Uncertain:
            ctx.status("uncertain")
            raise
        except Failure as failure:
            ctx.status(f"{failure} {failure.code}")
            raise

    if errand.end == "fail":
        raise Failure("declined", code="no_funds")
    if errand.end == "lose":
        await ctx.call(act, "lose")
    if errand.end == "wait":
        await ctx.receive("never")
    return ["python"]


if __name__ == "__main__":
    app.main()
