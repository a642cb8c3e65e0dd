"""An app for the SDK of 0.4.0. The file ledger has what the bank saw, and a charge of 3 cents hangs."""

import time

from postrider import App, Workflow

app = App()


def note(line: str) -> None:
    with open("ledger", "a") as ledger:
        print(line, file=ledger)


@app.tool
def charge(cents: int) -> int:
    note(f"charge {cents}")
    if cents == 3:
        time.sleep(3600)
    return cents


@app.tool
def refund(cents: int) -> None:
    note(f"refund {cents}")


@app.workflow
async def order(ctx: Workflow, cents: int) -> int:
    receipt = await ctx.call(charge, cents)
    ctx.undo(refund, cents)
    await ctx.receive("delivered", timeout="1d")
    await ctx.sleep("1s")
    return receipt


app.main()
