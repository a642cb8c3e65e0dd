"""The app on the gateways. The test tags it as 1.3.0, and changes VERSION for the later tags."""

from postrider import App, Context, Workflow, on

VERSION = "1.3.0"

app = App(version=VERSION)
valves = app.devices("valve", ["2"], command="valves/{}/set", report="valves/{}/state", rest="CLOSE")


@app.tool
def charge(cents: int) -> None:
    pass


@app.tool
def notify(cents: int) -> None:
    pass


@app.tool(approve=True)
def pay_back(cents: int) -> None:
    pass


@app.workflow
async def order(ctx: Workflow, cents: int) -> str:
    await ctx.call(charge, cents)

    # 1.4.0 adds a call behind a guard. 1.5.0 forgets the guard.
    if VERSION == "1.5.0" or (VERSION == "1.4.0" and ctx.changed("notify")):
        await ctx.call(notify, cents)

    ctx.emit("charged")
    await ctx.receive("shipped")
    return VERSION


@app.workflow
async def refund(ctx: Workflow, cents: int) -> None:
    await ctx.call(pay_back, cents)


@app.agent
class Meter:
    @on("reading")
    def read(self, ctx: Context, watts: int) -> None:
        ctx.emit("read", watts)


if __name__ == "__main__":
    app.main()
