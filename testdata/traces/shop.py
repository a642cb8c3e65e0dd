"""The apps of both nodes in test_traces.py."""

from __future__ import annotations

import sys

from postrider import App, Context, Workflow, current_call, on

shop, hq = App(), App()

if sys.argv[1] == "shop":

    @shop.workflow
    async def order(ctx: Workflow, cents: int) -> object:
        await ctx.sleep(0.05)
        await ctx.receive("address")
        await ctx.call("reserve", {"order": ctx.run_name})
        return await ctx.ask("billing@hq", f"bill-{ctx.run_name}", "start", cents, timeout="1h")

    @shop.agent
    class Desk:
        """Never ends, and emits no event."""

        @on("bill")
        def bill(self, ctx: Context, name: str) -> None:
            ctx.send("billing@hq", name, "start", 1)

    shop.main()
else:

    @hq.tool
    def note() -> str | None:
        return current_call().traceparent

    @hq.workflow
    async def billing(ctx: Workflow, cents: int) -> object:
        await ctx.call("refund" if cents < 0 else "charge", {"order": ctx.run_name, "cents": cents})
        return await ctx.call(note)

    hq.main()
