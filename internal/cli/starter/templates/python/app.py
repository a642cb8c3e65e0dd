"""A small shop. The directory postrider is a copy of the SDK; update it with: postrider sdk DIR"""

from postrider import App, Context, Failure, Workflow, on

app = App()


@app.tool  # acts on the world, at most once for each call
def charge(cents: int) -> str:
    if cents > 10_000:
        raise Failure("card declined")
    return f"charged {cents}"


@app.tool
def refund(cents: int) -> str:
    return f"refunded {cents}"


@app.workflow(example=1250)  # continues where it was after a crash
async def order(ctx: Workflow, cents: int) -> str:
    receipt = await ctx.call(charge, cents)
    ctx.undo(refund, cents)  # performed if the workflow fails from here on
    await ctx.receive("delivered", timeout="3d")
    ctx.send("sales", "total", "sold", cents)
    return receipt


@app.agent  # lives forever; its fields are stored after each input
class Sales:
    cents: int = 0

    @on("sold")
    def sold(self, ctx: Context, cents: int) -> None:
        self.cents += cents


if __name__ == "__main__":
    app.main()
