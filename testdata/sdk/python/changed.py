"""A workflow whose arguments depend on the version of its code. It makes each kind of operation twice."""

from pathlib import Path

from postrider import App, Workflow

app = App()
SECRET = "secret-" + Path("version").read_text().strip()


@app.tool
def charge(order: dict[str, object]) -> None:
    pass


def quote(order: dict[str, object]) -> None:
    pass


@app.workflow
async def peer(ctx: Workflow, _: object) -> None:
    pass


@app.workflow
async def flow(ctx: Workflow, kind: str) -> None:
    for index, card in enumerate(["same", SECRET]):
        order: dict[str, object] = {"cents": 1200, "card": card}
        match kind:
            case "call":
                await ctx.call(charge, order)
            case "run":
                await ctx.run(quote, order)
            case "ask":
                await ctx.ask("peer", f"asked {index}", "start", order, timeout="1h")
            case "send":
                ctx.send("peer", f"sent-{index}", "start", order)
            case "publish":
                ctx.publish("orders", order)
            case "text":
                ctx.publish("orders", "x" * 5000 + card)
    await ctx.receive("go")


if __name__ == "__main__":
    app.main()
