"""The app of the systemd tests. The bank is outside the machine."""

import sys
import time
import urllib.request

from postrider import App, Context, Workflow, on

EDITION = "first"

app = App()


@app.tool
def charge(name: str) -> None:
    print("<0>printed by a tool", file=sys.stderr, flush=True)
    urllib.request.urlopen("http://10.0.2.100/charge", name.encode()).close()
    if name.startswith("slow"):
        time.sleep(6)  # the stop must wait for it


@app.workflow
async def order(ctx: Workflow, after: str) -> None:
    ctx.emit("ordered")
    if after == "confirmation":
        await ctx.receive("confirmed")
    elif after:
        await ctx.sleep(after)

    await ctx.call(charge, ctx.run_name)
    ctx.publish("shop/display", f"paid {ctx.run_name}")


@app.agent
class Door:
    visitors: int = 0

    @on("shop/door")
    def opened(self, ctx: Context) -> None:
        print("<0>printed by a handler", file=sys.stderr, flush=True)
        self.visitors += 1
        ctx.publish("shop/display", f"visitor {self.visitors}, {EDITION} edition")

    @on("offer")
    def offer(self, ctx: Context, duration: str) -> None:
        ctx.publish("shop/display", f"offer for {duration}", expires_in=duration)


if __name__ == "__main__":
    app.main()
