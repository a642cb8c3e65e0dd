"""Mistakes in a workflow's own code that would make it act twice."""

import asyncio
import functools
import json
import socket
import subprocess
import sys

import pytest
from conftest import Shop, app_of, line_of, step

from postrider import Paused


async def then(operation, action):
    await operation
    await action()


@pytest.mark.parametrize(
    "misuse",
    [
        lambda ctx, charge: asyncio.wait_for(charge(), "30s"),
        lambda ctx, charge: then(charge(), lambda: ctx.timer("remind", "1h")),
        lambda ctx, charge: charge()["receipt"],
        lambda ctx, charge: charge().receipt,
        lambda ctx, charge: f"{charge()}",
        lambda ctx, charge: charge() > 0,
        lambda ctx, charge: json.loads(charge()),
        lambda ctx, charge: round(charge()),
        lambda ctx, charge: then(charge(), lambda: ctx.undo("act", what="refund")),
        lambda ctx, charge: then(charge(), lambda: ctx.publish("goods", "out")),
        lambda ctx, charge: then(charge(), lambda: ctx.publish("goods/#", "out")),
        lambda ctx, charge: then(charge(), lambda: ctx.emit("sold", object())),
        lambda ctx, charge: then(charge(), lambda: ctx.restart(object())),
    ],
)
def test_a_retry_loop_cannot_swallow_a_misuse(misuse):
    async def flow(ctx):
        for _ in range(3):
            try:
                return await misuse(ctx, functools.partial(ctx.call, "act", what="charge"))
            except Exception:
                continue

    shop = Shop(flow)
    with pytest.raises(Paused, match=r"Error at test_guard\.py"):
        shop.start()
    assert shop.log in ([], ["charge"])


def test_code_may_probe_ctx_for_a_member():
    async def flow(ctx):
        return [hasattr(ctx, "timer"), getattr(ctx, "input", 1)]

    assert Shop(flow).start().sim.result("r") == [False, 1]


def test_equal_calls_may_overlap():
    async def flow(ctx):
        for _ in range(3):
            ctx.call("act", what="beep")
        await ctx.receive("never")

    tracer = sys.gettrace()
    assert (Shop(flow).start().log, sys.gettrace()) == (["beep"] * 3, tracer)


def test_asyncio_works_where_it_has_a_loop():
    async def read():
        return await asyncio.wait_for(asyncio.sleep(0, 1), 3600)

    async def flow(ctx):
        return [asyncio.run(read()), await ctx.run(read), ctx.emit("read")]

    assert Shop(flow).start().sim.result("r") == [1, 1, None]


@pytest.mark.parametrize("action", ["uses the network", "starts a process"])
def test_a_side_effect_is_reported_once(capsys, action):
    def act():
        socket.getaddrinfo("127.0.0.1", 1) if "network" in action else subprocess.run(["true"], check=True)  # effect

    async def flow(ctx, inline: bool):
        for _ in range(3):
            act() if inline else await ctx.run(act)
            await ctx.call("act", what="step")

    assert Shop(flow).start(False).events("side_effect") == []
    shop = Shop(flow).start(True)
    assert [(e["line"], e["action"]) for e in shop.events("side_effect")] == [(line_of("effect"), action)]
    warning = capsys.readouterr().err
    assert warning.count(line_of("effect")) == 1 and "ctx.run" in warning

    assert "error" not in step(app_of(flow), "flow", shop.sim.state("r"), replay="check")
    assert capsys.readouterr().err == warning
