"""What the apps of both Python frameworks share. The tools log their calls in the working directory."""

import os
import threading
from collections.abc import Awaitable, Callable

from postrider import App, Workflow, current_call

app = App()
URL = os.environ["MODEL_URL"]
KEY = "secret-key"

_pair = threading.Barrier(2)


def _log(tool: str, order: str) -> str:
    with open("log", "a") as file:
        file.write(f"{current_call().run} {tool} {order}\n")
    return f"{tool} {order} ok"


def look(order: str) -> str:
    if order.startswith("pair"):
        _pair.wait()
    return _log("look", order)


def pay(order: str) -> str:
    receipt = _log("pay", order)
    if order == "lost":
        raise ConnectionError("the bank has not answered")
    if order == "slow":
        threading.Event().wait()
    return receipt


async def refund(order: str) -> str:
    """Refunds an order."""
    return _log("refund", order)


def log_text(run: str, text: str) -> None:
    with open(f"text-{run}", "a") as file:
        file.write(text)


def serve(ask: Callable[[str], Awaitable[object]]) -> None:
    async def support(ctx: Workflow, prompt: str) -> object:
        return await ask(prompt)

    app.workflow(support)
    app.workflow(name="unattended", unattended=True)(support)
    app.workflow(name="concurrent", concurrent=True)(support)
    app.main()
