"""Gathers whose other branches continue after a failure, without their approvals."""

import contextlib

from postrider import App, Context, Failure, Workflow, on

app = App()


@app.tool
def ship(order: str) -> None:
    with open("log", "a") as log:
        print("ship", order, file=log)


@app.agent
class Stock:
    @on("reserve")
    def reserve(self, ctx: Context, count: int) -> int:
        return count


@app.workflow
async def orders(ctx: Workflow) -> str:
    async def reserve() -> None:
        await ctx.ask("stock", "stock", "reserve", await ctx.receive("count"))

    async def ship_the_rest() -> None:
        await ctx.receive("packed")
        await ctx.call(ship, "the rest")

    async def first() -> None:
        with contextlib.suppress(Failure):
            await ctx.gather(ctx.call(ship, "first"), ship_the_rest(), reserve(), fail_fast=False)

    await ctx.gather(first(), ctx.call(ship, "second"))
    return "recovered"


@app.workflow
async def delivery(ctx: Workflow) -> None:
    try:
        await ctx.call(ship, "parcel")
    finally:
        await ctx.receive("packed")
        await ctx.call(ship, "the rest")


@app.workflow
async def receipt(ctx: Workflow) -> None:
    pass


@app.workflow
async def purchase(ctx: Workflow) -> str:
    async def pay() -> None:
        raise Failure(await ctx.receive("declined"))

    async def confirm() -> None:
        await ctx.receive("confirm")
        await ctx.ask("receipt", "receipt", "start")

    try:
        await ctx.gather(ctx.ask("delivery", "child", "start"), pay(), confirm(), fail_fast=False)
    except Failure as failure:
        return str(failure)
    return "shipped"


if __name__ == "__main__":
    app.main()
