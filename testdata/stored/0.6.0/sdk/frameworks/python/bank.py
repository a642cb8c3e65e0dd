"""What the apps of both Python frameworks share. Their journals are recorded, so they must never change."""

import os
from collections.abc import Awaitable
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Callable

from postrider import App, Workflow, current_call

app = App(strict=True)
URL = os.environ["MODEL_URL"]


class Bank:
    """A shared object, which a call does not store."""

    def perform(self, tool: str, order: str) -> str:
        with open("log", "a") as file:
            file.write(f"{current_call().run} {tool} {order}\n")
        if order == "lost":
            raise ConnectionError("the bank has not answered")
        return f"{tool} {order} ok"


BANK = Bank()


@dataclass
class Session:
    """The context of a run, which its tools change."""

    bank: Bank
    limit: Decimal
    orders: list[str]

    def perform(self, tool: str, order: str) -> str:
        self.orders.append(order)
        return self.bank.perform(tool, order)


def pay(order: str) -> str:
    return BANK.perform("pay", order)


def transfer(order: str) -> str:
    return BANK.perform("transfer", order)


def log_stream(chunk: Any) -> None:
    if chunk.index == 0:
        with open("log", "a") as file:
            file.write(f"{chunk.run} stream\n")


Ask = Callable[[str, Session], Awaitable[object]]


def serve(ask: Ask, stream: Ask) -> None:
    async def support(ctx: Workflow, prompt: str) -> object:
        session = Session(BANK, Decimal("12.50"), [])
        return [await ask(prompt, session), session.orders]

    @app.workflow(concurrent=True)
    async def streaming(ctx: Workflow, prompt: str) -> object:
        session = Session(BANK, Decimal("12.50"), [])
        return [await stream(prompt, session), session.orders]

    app.workflow(support)
    app.workflow(name="unattended", unattended=True)(support)
    app.main()
