"""The app of the kill test: orders that ask the node in the first argument for credit.

The file "version" selects the code. Version 2 inserts a call without a guard, and version 3 with one.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from postrider import App, Context, Failure, Workflow, current_call, on

app = App()
peer = sys.argv[1]
version = int(Path("version").read_text())


@dataclass
class Order:
    id: str
    customer: str
    refuser: str  # a tool, "credit", "decision" or "nobody"


def log(phase: str, tool: str, o: Order) -> None:
    """Logs a phase of a call, and leaves time for a kill after it."""
    with open("log", "a") as file:
        file.write(f"{phase} {tool} {o.id} {current_call().key}\n")
    time.sleep(0.01)


def declare(name: str, idempotent: bool = False) -> Callable[[Order], str]:
    def tool(o: Order) -> str:
        log("begin", name, o)
        if o.refuser == name:
            raise Failure(f"{name} refused")
        log("act", name, o)
        return current_call().key

    return app.tool(name=name, idempotent=idempotent)(tool)


price, reserve, release, notify, charge, refund, ship = map(
    declare, ["price", "reserve", "release", "notify", "charge", "refund", "ship"]
)
stock = declare("stock", idempotent=True)


@app.workflow
async def order(ctx: Workflow, o: Order) -> list[str]:
    receipts = list(await ctx.gather(ctx.call(price, o), ctx.call(stock, o)))
    receipts.append(await ctx.call(reserve, o))
    ctx.undo(release, o)
    receipts.append(await ctx.ask(f"credit@{peer}", o.customer, "check", o, answer=str))
    if version == 2 or (version == 3 and ctx.changed("notify")):
        receipts.append(await ctx.call(notify, o))
    receipts.append(await ctx.call(charge, o))
    ctx.undo(refund, o)
    if not await ctx.receive("decision", bool):
        raise Failure("decision refused")
    return [*receipts, await ctx.call(ship, o)]


@app.agent(pure=True)
class Credit:
    granted: dict[str, int] = field(default_factory=dict)

    @on("check")
    def check(self, ctx: Context, o: Order) -> str:
        if o.refuser == "credit":
            raise Failure("credit refused")
        self.granted[o.id] = self.granted.get(o.id, 0) + 1
        return f"credit {o.id} {self.granted[o.id]}"


if __name__ == "__main__":
    app.main()
