"""The app of test_nonstrict_runs.py. It also runs on the SDK of 0.6.0, where it is not strict."""

import time
from dataclasses import dataclass, field
from typing import Annotated

from pydantic import AfterValidator

from postrider import App

app = App()


@dataclass
class Cart:
    cents: int
    percent: int = 0
    total: int = 0
    is_large: bool = field(init=False)

    def __post_init__(self):
        self.total = self.cents * (100 - self.percent) // 100
        self.is_large = self.cents > 1000


@dataclass
class GiftCart(Cart):
    pass


@dataclass
class Parcel:
    kilos: int

    def __post_init__(self):
        self.postage = 100 * self.kilos


@dataclass
class Entry:
    level: int
    at: int = 0

    def __post_init__(self):
        self.level, self.at = min(self.level, 100), time.time_ns()


@dataclass
class Price:
    amount: int

    def __post_init__(self):
        self.amount *= 100


@dataclass
class Switch:
    on: bool | str

    def __post_init__(self):
        self.on = self.on == "ON"


def changed(value, **fields):
    vars(value).update(fields)
    return value


@app.tool
def pay(cart: Cart): ...


@app.tool
def pay_all(carts: list[Cart]): ...


@app.tool
def label(parcel: Parcel): ...


@app.tool
def log(entry: Entry): ...


@app.tool
def take(value: Price | Switch): ...


@app.tool
def transfer(amount: Annotated[int, AfterValidator(lambda euros: euros * 100)]): ...


@app.tool
def measure() -> Annotated[int, AfterValidator(lambda level: min(level, 100))]: ...


@app.workflow
async def discounted(ctx, cart: Cart):
    cart.percent = 10
    await ctx.call(pay, cart)
    ctx.undo(pay, cart)
    await ctx.receive("never")


@app.workflow
async def in_euros(ctx, euros: int):
    await ctx.call(transfer, euros)
    ctx.undo(transfer, euros)
    await ctx.receive("never")


@app.workflow
async def with_a_note(ctx, cart: GiftCart):
    ctx.undo(pay, changed(cart, percent=10))
    await ctx.receive("never")


@app.workflow
async def later(ctx, action: str):
    cart = changed(Cart(108000), percent=10)
    actions = {
        "call": lambda: ctx.call(pay, cart),
        "retry": lambda: ctx.call(pay, cart, retry=1),
        "undo": lambda: ctx.undo(pay, cart),
        "list": lambda: ctx.call(pay_all, [cart]),
        "flag": lambda: ctx.call(pay, changed(Cart(5), cents=5000, total=5000)),
        "attribute": lambda: ctx.call(label, changed(Parcel(1), kilos=2)),
        "time": lambda: ctx.call(log, changed(Entry(1), level=130)),
        "send": lambda: ctx.send("discounted", "other", "start", cart),
        "ask": lambda: ctx.ask("discounted", "other", "start", cart),
        "restart": lambda: ctx.restart(cart),
        "unchanged": lambda: ctx.call(pay, Cart(108000)),
        "converted": lambda: ctx.call(take, Price(12)),
        "switch": lambda: ctx.call(take, Switch("ON")),
        "rebuilt": lambda: ctx.call(pay, Cart(cart.cents, cart.percent)),
        "accepted": lambda: ctx.changed("strict") and ctx.call(pay, cart),
    }

    await ctx.receive("go")
    actions[action]()
    await ctx.receive("never")


@app.workflow
async def dimmed(ctx):
    level = await ctx.call(measure)
    await ctx.receive("go")
    ctx.publish("lamp", level)


@app.workflow
async def restarting(ctx, again: bool = False):
    if again:
        await ctx.call(pay, changed(Cart(108000), percent=10))
    await ctx.receive("go")
    ctx.restart(True)
