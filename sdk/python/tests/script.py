"""Builds an app from the statements of a scripted scenario. testdata/sdk/README.md describes them."""

import asyncio
import inspect
import random

from postrider import App, Cancelled, Failure, Operation, Timeout, Uncertain, on

TOOLS = {"charge": {"idempotent": True}, "ship": {"approve": True}, "label": {"concurrency": 1}}
ERRORS = {"Cancelled": Cancelled, "Failure": Failure, "Timeout": Timeout, "Uncertain": Uncertain}
CONDITIONS = {
    "is true": bool,
    "is false": lambda value: not value,
    "is a list": lambda value: isinstance(value, list),
    "equals ok": lambda value: not value != "ok",  # noqa: SIM202 (the trial's result has its own __ne__)
}
METHODS = ("ask", "call", "cancel", "emit", "message", "publish", "receive", "restart", "send", "sleep", "timer")
STATEMENTS = {
    **{name: lambda s, *args, name=name, **options: getattr(s.ctx, name)(*args, **options) for name in METHODS},
    "act": lambda s, what, **options: s.ctx.call("act", what=what, **options),
    "held": lambda s, what, **options: s.ctx.call("held", what=what, **options),
    "undo": lambda s, tool, *what, **options: s.ctx.undo(tool, **dict(zip(["what"], what)), **options),
    "undo publish": lambda s, *args: s.ctx.undo(s.ctx.publish, *args),
    "ask for an integer": lambda s, *args, **options: s.ctx.ask(*args, **options, answer=int),
    "select": lambda s, *types, **options: then(s.ctx.select(*types, **options), lambda input: input.type),
    "gather": lambda s, *branches: s.ctx.gather(*map(s.evaluate, branches)),
    "run": lambda s, body: s.ctx.run(lambda: s.evaluate(body)),
    "act on": lambda s, source: then(s.evaluate(source), lambda what: s.evaluate(["act", what])),
    "value": lambda s, value: value,
    "let": lambda s, name, body: s.variables.update({name: s.evaluate(body)}),
    "get": lambda s, name: s.variables.get(name),
    "start": lambda s, *statements: s.start(statements),
    "repeat": lambda s, count, body: s.repeat(count, body),
    "try": lambda s, body, **handlers: s.attempt(body, handlers),
    "fail": lambda s, *text: throw(Failure(*text)),
    "wrap": lambda s, text: throw(Failure(text)),  # the handled error becomes its context
    "rethrow": lambda s: throw(s.error),
    "rethrow unless": lambda s, source, condition: s.rethrow_unless(source, find(CONDITIONS, condition)),
    "bug": lambda s: {}["secret"],
    "publish at random": lambda s, topic: s.ctx.publish(topic, random.random()),
    "use without await": lambda s, body: s.evaluate(body) and None,
    "raise CancelledError": lambda s: throw(asyncio.CancelledError()),
}
BUG_LOCATION = f"^KeyError at script.py:{STATEMENTS['bug'].__code__.co_firstlineno}$"

unknown = []  # for the runner, because an error in a workflow could pass for a planned bug


def find(table, name):
    if name not in table:
        unknown.append(name)
    return table[name]


def throw(error):
    raise error


async def settled(value):
    if isinstance(value, Operation) or inspect.iscoroutine(value):
        return await value
    return None if inspect.isawaitable(value) else value  # the result of ctx.publish only refuses an await


async def then(value, function):
    return await settled(function(await value))


class Scope:
    def __init__(self, ctx, variables, error=None):
        self.ctx, self.variables, self.error = ctx, variables, error

    def evaluate(self, statement):
        """Returns a value, the SDK's own operation, or a coroutine."""
        if not statement or isinstance(statement[0], list):
            return self.block(statement)

        name, *args = statement
        options = args.pop() if args and isinstance(args[-1], dict) else {}
        return find(STATEMENTS, name)(self, *args, **options)

    def start(self, statements):
        for statement in statements:
            self.evaluate(statement)

    async def block(self, statements):
        value = None
        for statement in statements:
            value = await settled(self.evaluate(statement))
        return value

    async def repeat(self, count, body):
        return [await self.block([body]) for _ in range(count)]

    async def attempt(self, body, handlers):
        cleanup = handlers.pop("finally", [])
        caught = {find(ERRORS, name): handler for name, handler in handlers.items()}
        try:
            return await self.block([body])
        except tuple(caught) as error:
            handler = next(caught[kind] for kind in caught if isinstance(error, kind))
            return await Scope(self.ctx, self.variables, error).block([handler])
        finally:
            await self.block([cleanup])

    async def rethrow_unless(self, source, condition):
        if not condition(await self.block([source])):
            raise self.error


def workflow(body):
    async def function(ctx, data: int = 0):
        return await Scope(ctx, {}).block([body])

    return function


def handler(trigger, body):
    @on(trigger)
    def method(self, ctx, data: int = 0):
        return Scope(ctx, {}).evaluate(body)

    return method


def shop_with(log):
    """Returns an app with the tools act and held."""

    def act(what: str):
        log(what)
        if what.startswith("refuse"):
            raise Failure(what)
        if what.startswith("lose"):
            raise ConnectionResetError

    app = App()
    app.tool(act)
    app.tool(name="held", approve=True)(lambda what: act(what))
    return app


def build(parts, log):
    app = shop_with(log)
    for name in (*TOOLS, "check", "refund", "release"):
        app.tool(name=name, **TOOLS.get(name, {}))(lambda: None)

    for name, options in ("flow", parts["options"]), ("child", {}), ("parent", {}):
        if parts[name] is not None:
            app.workflow(name=name, **options)(workflow(parts[name]))

    for name, handlers in parts["handlers"].items():
        app.agent(type(name, (), {f"on_{i}": handler(*item) for i, item in enumerate(handlers.items())}))
    return app
