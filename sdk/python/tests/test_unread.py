"""Each input is read once, or else reported as unread, however the waits race or are cancelled."""

import asyncio
import contextlib
import random

import pytest
from conftest import Shop

from postrider import Failure

pytestmark = pytest.mark.usefixtures("compared")


async def wrapped(ctx, type):
    return await ctx.receive(type)


async def fail_later(ctx):
    await ctx.sleep("1s")
    await ctx.call("act", what="refuse")


async def failed_gather(ctx, a, b):
    return await ctx.gather(ctx.gather(a), b, fail_later(ctx))


async def failed_asyncio_gather(ctx, a, b):
    return await asyncio.gather(a, b, fail_later(ctx))


async def gather_with_timeout(ctx, a, b):
    return await asyncio.wait_for(ctx.gather(a, b), 2)


async def asyncio_gather_with_timeout(ctx, a, b):
    return await asyncio.wait_for(asyncio.gather(a, b, return_exceptions=True), 2)


async def race(ctx, a, b):
    tasks = [asyncio.ensure_future(a), asyncio.ensure_future(b)]
    done, _ = await asyncio.wait(tasks, timeout=2, return_when=asyncio.FIRST_COMPLETED)
    for task in tasks:
        task.cancel()
    return [done.pop().result()] if done else []


async def race_without_cancel(ctx, a, b):
    done, _ = await asyncio.wait([a, b], timeout=2, return_when=asyncio.FIRST_COMPLETED)
    return [done.pop().result()] if done else []


async def task_group(ctx, a, b):
    async def result(awaitable):
        return await awaitable

    async with asyncio.timeout(2), asyncio.TaskGroup() as group:
        tasks = [group.create_task(result(a)), group.create_task(result(b))]
    return [task.result() for task in tasks]


GIVE_BACK = [failed_gather, failed_asyncio_gather, gather_with_timeout, asyncio_gather_with_timeout, race]
WAITS = [*GIVE_BACK, race_without_cancel, task_group]


@pytest.mark.parametrize("receive", [lambda ctx, type: ctx.receive(type), wrapped], ids=["operation", "coroutine"])
@pytest.mark.parametrize("wait", GIVE_BACK)
def test_an_input_whose_result_nobody_gets_is_received_again_in_order(wait, receive):
    async def flow(ctx):
        other = ctx.sleep(0 if wait is race else "3s")
        await ctx.sleep("1s")
        with contextlib.suppress(Failure, TimeoutError):
            await wait(ctx, *([other, receive(ctx, "a")] if wait is race else [receive(ctx, "a"), ctx.sleep("3s")]))
        return [await ctx.receive("a"), await ctx.receive("a")]

    shop = Shop(flow).start()
    shop.sim.send("flow", "r", "a", 1)
    shop.sim.send("flow", "r", "a", 2)
    shop.sim.advance("1m")
    assert shop.sim.result("r") == [1, 2]


def test_a_receive_goes_before_the_loser_of_a_race():
    async def flow(ctx):
        await asyncio.wait([ctx.receive("a")], timeout=1)
        return await ctx.receive("a")

    shop = Shop(flow).start()
    shop.sim.advance("1s")
    shop.sim.send("flow", "r", "a", 1)
    assert shop.sim.result("r") == 1


def test_an_answer_and_a_message_that_nothing_awaits_are_reported():
    async def child(ctx):
        return 1

    async def flow(ctx):
        waits = ctx.ask("child", "c", "start"), ctx.message("door")
        await ctx.sleep("1s")
        return len(waits)

    shop = Shop(flow, child, listen="door").start()
    shop.sim.publish("door", "open")
    shop.sim.advance("1s")
    assert shop.events("unread") == [{"ask child start": 1, "message door": 1}]


@pytest.mark.parametrize("seed", range(60))
def test_no_input_vanishes_or_is_read_twice(seed):
    dice = random.Random(seed)
    plan = [(dice.choice(WAITS), dice.choices("ab", k=2), dice.random() < 0.5, dice.random() < 0.2) for _ in range(5)]

    async def flow(ctx, first: int = 0):
        for i, (wait, types, wraps, restarts) in list(enumerate(plan))[first:]:
            waits = [wrapped(ctx, type) if wraps else ctx.receive(type) for type in types]
            with contextlib.suppress(Failure, TimeoutError):
                ctx.emit("workflow.read", [value for value in await wait(ctx, *waits) if isinstance(value, int)])
            if restarts:
                ctx.restart(i + 1)
        await ctx.receive("end")

    shop, sent = Shop(flow).start(0), 0
    for _ in range(12):
        if dice.random() < 0.4:
            shop.sim.advance("1s")
        else:
            shop.sim.send("flow", "r", dice.choice("ab"), sent := sent + 1)
        while shop.sim.status("r") == "paused":  # at a restart after a cancelled branch
            shop.sim.resume("r")
    shop.sim.cancel("r")

    read = [value for values in shop.events("read") for value in values]
    unread = sum(count for counts in shop.events("unread") for count in counts.values())
    assert (shop.sim.status("r"), shop.events("aborted")) == ("failed", [])
    assert len(set(read)) == len(read) == sent - unread
