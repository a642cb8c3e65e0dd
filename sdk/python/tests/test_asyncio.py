"""asyncio in workflows. Each step is also taken with the cache, and the replies are compared."""

import asyncio
import contextlib
from asyncio import wait_for

import anyio
import pytest
from conftest import Shop

from postrider import Failure, Uncertain

pytestmark = pytest.mark.usefixtures("compared")


def act(ctx, what, **options):
    """Calls a tool. An action that starts with "lose" stays started until it is resolved."""
    return ctx.call("held" if what.startswith("held") else "act", what=what, **options)


async def undoable(ctx, what):
    result = await act(ctx, what)
    ctx.undo("act", what=f"undo {what}")
    return result


async def result(awaitable):
    return await awaitable


async def task_group(*branches):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(branch) for branch in branches]
    return [task.result() for task in tasks]


async def anyio_group(*branches):
    results = [None] * len(branches)

    async def store(i):
        results[i] = await branches[i]

    async with anyio.create_task_group() as group:
        for i in range(len(branches)):
            group.start_soon(store, i)
    return results


@pytest.fixture(params=["gather", "nested", "ctx.gather", "TaskGroup", "anyio"])
def join(request):
    return {
        "gather": lambda ctx, *branches: asyncio.gather(*branches),
        "nested": lambda ctx, a, *others: asyncio.gather(asyncio.create_task(wait_for(a, 99)), asyncio.gather(*others)),
        "ctx.gather": lambda ctx, *branches: ctx.gather(*branches),
        "TaskGroup": lambda ctx, *branches: task_group(*branches),
        "anyio": lambda ctx, *branches: anyio_group(*branches),
    }[request.param]


@pytest.fixture(params=["wait_for", "timeout", "anyio"])
def limit(request):
    async def limit(block, seconds=5):
        if request.param == "wait_for":
            return await wait_for(block(), seconds)
        if request.param == "timeout":
            async with asyncio.timeout(seconds):
                return await block()
        with anyio.fail_after(seconds):
            return await block()

    return limit


def retrying(limit, block, *children, **options):
    """Starts a retry loop around a block, and lets its first attempt time out."""

    async def flow(ctx):
        for attempt in range(3):
            with contextlib.suppress(TimeoutError):
                value = await limit(lambda n=attempt: block(ctx, n))
                await act(ctx, "after")
                return value
        return "gave up"

    shop = Shop(flow, *children, **options).start()
    shop.sim.advance(6)
    return shop


def causes(shop):
    return [event["cause"] for event in shop.events("failed")]


async def with_heartbeat(ctx, what):
    task = asyncio.create_task(asyncio.sleep(1000))
    try:
        return await act(ctx, what)
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


async def child(ctx, what):
    return await act(ctx, what)


CALLS = {
    "plain": lambda ctx, what, _: act(ctx, what),
    "retry": lambda ctx, what, _: act(ctx, what, retry=2),
    "helper": lambda ctx, what, _: undoable(ctx, what),
    "task": lambda ctx, what, _: asyncio.create_task(result(act(ctx, what))),
    "inner timeout": lambda ctx, what, _: wait_for(act(ctx, what), 4),
    "heartbeat": lambda ctx, what, _: with_heartbeat(ctx, what),
    "child": lambda ctx, what, n: ctx.ask("child", f"c{n}", "start", what),
}


@pytest.mark.parametrize("call", CALLS)
def test_a_started_call_returns_despite_a_timeout(limit, call):
    shop = retrying(limit, lambda ctx, n: CALLS[call](ctx, "lose", n), child)
    shop.sim.advance(60)
    shop.sim.resolve("act", "receipt")
    assert (shop.log, shop.sim.result("r")) == (["lose", "after"], "receipt")


@pytest.mark.parametrize("call", CALLS)
def test_a_timeout_withdraws_an_unstarted_call(limit, call):
    shop = retrying(limit, lambda ctx, n: CALLS[call](ctx, "held", n), child)
    assert len(shop.sim.awaiting_approval) == 1
    shop.sim.advance(60)
    assert (shop.log, shop.sim.awaiting_approval, shop.sim.result("r")) == ([], [], "gave up")


@pytest.mark.parametrize("call", [act, undoable])
def test_parallel_started_calls_return_despite_a_timeout(limit, join, call):
    shop = retrying(limit, lambda ctx, _: join(ctx, call(ctx, "lose a"), call(ctx, "lose b")))
    shop.sim.resolve("act", "a")
    shop.sim.resolve("act", "b")
    assert (sorted(shop.log), shop.sim.status("r")) == (["after", "lose a", "lose b"], "done")


def test_a_started_call_returns_from_a_task_group_in_a_generator(limit):
    @contextlib.asynccontextmanager
    async def workers():
        async with asyncio.TaskGroup() as group:
            yield group

    async def block(ctx, _):
        async with workers() as group:
            group.create_task(undoable(ctx, "lose"))

    shop = retrying(limit, block)
    shop.sim.resolve("act", None)
    assert shop.log == ["lose", "after"]


def test_a_timeout_is_raised_only_after_the_started_calls(limit, join):
    async def flow(ctx):
        try:
            await limit(lambda: join(ctx, undoable(ctx, "lose"), undoable(ctx, "held")))
        finally:
            ctx.publish("valve", "close")

    shop = Shop(flow).start()
    shop.sim.advance(6)
    assert (shop.published, shop.sim.awaiting_approval) == ([], [])
    shop.sim.resolve("act", None)
    assert (shop.log, shop.published, causes(shop)) == (["lose", "undo lose"], ["close"], ["timeout"])


@pytest.mark.parametrize("first", ["plain", "task", "inner timeout", "heartbeat"])
@pytest.mark.parametrize(
    "later",
    [
        lambda ctx: act(ctx, "late", retry=1),
        lambda ctx: [act(ctx, "late"), act(ctx, "later")].pop(0),
        lambda ctx: asyncio.gather(act(ctx, "late"), undoable(ctx, "later"), return_exceptions=True),
        lambda ctx: ctx.ask("child", "c", "start", "late"),
        lambda ctx: ctx.run(pytest.fail),
        lambda ctx: asyncio.sleep(1),
        lambda ctx: asyncio.Event().wait(),
    ],
)
def test_a_timeout_stops_what_follows_a_started_call(limit, first, later):
    async def flow(ctx):
        async def block():
            await CALLS[first](ctx, "lose", 0)
            ctx.undo("act", what="refund")
            await later(ctx)

        await limit(block)

    shop = Shop(flow, child).start()
    shop.sim.advance(6)
    shop.sim.resolve("act", None)
    assert (shop.log, causes(shop)) == (["lose", "refund"], ["timeout"])


async def close_finally(ctx):
    try:
        await act(ctx, "lose")
    finally:
        with contextlib.suppress(TimeoutError):
            await wait_for(ctx.receive("never"), 1)
        await asyncio.gather(undoable(ctx, "close"))


async def close_after_a_failure(ctx):
    try:
        raise Failure(await act(ctx, "lose"))
    except Failure:
        await asyncio.gather(act(ctx, "close", retry=1))
        await act(ctx, "held")


async def close_on_exit(ctx):
    class Valve(contextlib.AbstractAsyncContextManager):
        async def __aexit__(self, *_):
            await act(ctx, "close")

    async with Valve():
        await act(ctx, "lose")


@pytest.mark.parametrize("limit", ["wait_for", "timeout"], indirect=True)
@pytest.mark.parametrize("start", [result, asyncio.create_task])
@pytest.mark.parametrize("water", [close_finally, close_after_a_failure, close_on_exit])
def test_a_pending_timeout_applies_after_the_cleanup(limit, start, water):
    async def flow(ctx):
        async def block():
            await start(water(ctx))
            await act(ctx, "late")

        try:
            raise Failure("a block around the timeout defers nothing")
        except Failure:
            with pytest.raises(TimeoutError):
                await limit(block)
        await act(ctx, "after")

    shop = Shop(flow).start()
    shop.sim.advance(6)
    shop.sim.resolve("act", "open")
    shop.sim.advance(1)
    assert shop.log == ["lose", "close", "after"]


@pytest.mark.parametrize("limit", ["wait_for", "timeout"], indirect=True)
def test_a_timeout_during_the_cleanup_lapses(limit):
    async def block(ctx, _):
        try:
            await act(ctx, "open")
        finally:
            await act(ctx, "lose")
            await act(ctx, "close")

    shop = retrying(limit, block)
    shop.sim.resolve("act", None)
    assert shop.log == ["open", "lose", "close", "after"]


async def pay_and_wait(ctx):
    await act(ctx, "pay")
    await ctx.receive("never")


async def abandon(call):
    for task in (await asyncio.wait([call], timeout=4))[1]:
        task.cancel()
        raise TimeoutError


@pytest.mark.parametrize(
    ("block", "repeats"),
    [
        (pay_and_wait, 1),
        (lambda ctx: asyncio.shield(act(ctx, "lose")), 1),
        (lambda ctx: abandon(act(ctx, "lose")), 1),
        (lambda ctx: act(ctx, "held"), 0),
    ],
)
def test_a_call_that_is_repeated_after_a_timeout_is_reported(limit, block, repeats):
    shop = retrying(limit, lambda ctx, _: block(ctx))
    assert [event["tool"] for event in shop.events("call_repeated")] == ["act"] * repeats


def test_a_child_that_may_still_act_is_uncertain(limit, join):
    def block(ctx, attempt):
        return join(ctx, asyncio.sleep(60), ctx.ask("child@far", f"c{attempt}", "start", "held"))

    shop = retrying(limit, block, child)
    assert causes(shop) == ["uncertain"]


def test_a_receive_that_has_timed_out_takes_no_input(limit):
    shop = retrying(limit, lambda ctx, _: ctx.receive("answer"))
    shop.sim.send("flow", "r", "answer", 42)
    assert shop.sim.result("r") == 42


def test_a_timeout_limits_the_wait_for_a_message(limit):
    shop = retrying(limit, lambda ctx, _: ctx.message("valve/state"), listen="valve/state")
    shop.sim.publish("valve/state", "OPEN")
    assert shop.sim.result("r") == "OPEN"


def test_shield_keeps_a_call_from_a_timeout(limit):
    async def flow(ctx):
        call = act(ctx, "held")
        with contextlib.suppress(TimeoutError):
            await limit(lambda: asyncio.shield(call))
        ctx.publish("phone", "reminder")
        await call

    shop = Shop(flow).start()
    shop.sim.advance(6)
    assert shop.published == ["reminder"]
    shop.sim.approve("held")
    assert (shop.log, shop.sim.status("r")) == (["held"], "done")


def test_a_shielded_scope_cleans_up_after_a_started_call():

    async def flow(ctx):
        with anyio.move_on_after(5):
            await act(ctx, "lose")
            with anyio.CancelScope(shield=True):
                await act(ctx, "close")
            await anyio.lowlevel.checkpoint_if_cancelled()
            ctx.publish("too", "late")

    shop = Shop(flow).start()
    shop.sim.advance(6)
    shop.sim.resolve("act", None)
    assert (shop.log, shop.published, shop.sim.status("r")) == (["lose", "close"], [], "done")


def test_a_failure_stops_the_other_branches(join):
    async def flow(ctx):
        async def pay():
            await asyncio.create_task(result(asyncio.gather(act(ctx, "lose"))))
            ctx.undo("act", what="refund")
            await act(ctx, "ship")

        await undoable(ctx, "book")
        await join(ctx, pay(), act(ctx, "held"), asyncio.Event().wait(), asyncio.sleep(60), act(ctx, "refuse"))

    shop = Shop(flow).start()
    assert (shop.sim.awaiting_approval, sorted(shop.log)) == ([], ["book", "lose", "refuse"])
    shop.sim.resolve("act", None)
    assert (shop.log[3:], causes(shop)) == (["refund", "undo book"], ["failure"])


def test_a_failure_does_not_hide_an_uncertain_call_from_the_parent(join):
    async def flow(ctx, is_child: bool):
        await (join(ctx, act(ctx, "refuse"), act(ctx, "lose")) if is_child else ctx.ask("flow", "c", "start", True))

    assert causes(Shop(flow, unattended=True).start(False)) == ["uncertain"]


def test_a_timeout_in_a_branch_reaches_the_workflow(join):
    async def flow(ctx):
        await undoable(ctx, "book")
        await join(ctx, wait_for(ctx.receive("never"), 5), act(ctx, "held"))

    shop = Shop(flow).start()
    shop.sim.advance(5)
    assert (shop.log, causes(shop)) == (["book", "undo book"], ["timeout"])


@pytest.mark.parametrize("error", [Failure, Uncertain])
def test_an_immediate_failure_leaves_nothing_to_approve(join, error):
    async def fail():
        raise error("no")

    async def flow(ctx):
        await undoable(ctx, "book")
        await join(ctx, act(ctx, "held", retry=1), fail())

    shop = Shop(flow, unattended=True).start()
    assert (shop.log, causes(shop)) == (["book", "undo book"], [error.__name__.lower()])


@pytest.mark.parametrize(
    "wait",
    [
        lambda ctx: asyncio.sleep(60),
        lambda ctx: asyncio.Queue().get(),
        lambda ctx: asyncio.shield(act(ctx, "held")),
        lambda ctx: wait_for(ctx.receive("never"), 60),
        lambda ctx: next(iter(asyncio.as_completed([asyncio.sleep(60)], timeout=30))),
    ],
)
def test_a_cancellation_ends_each_wait(join, wait):
    async def flow(ctx):
        async def branch():
            try:
                await wait(ctx)
            finally:
                ctx.publish("valve", "inner")

        await undoable(ctx, "book")
        try:
            await join(ctx, undoable(ctx, "lose"), branch())
        finally:
            ctx.publish("valve", "outer")

    shop = Shop(flow).start()
    shop.sim.cancel("r", "enough")
    assert "outer" not in shop.published
    shop.sim.resolve("act", None)
    assert (shop.log[2:], shop.published, causes(shop)) == (
        ["undo lose", "undo book"],
        ["inner", "outer"],
        ["cancelled"],
    )


@pytest.mark.parametrize(
    "wait", [asyncio.wait, lambda tasks: asyncio.gather(*tasks, return_exceptions=True)], ids=["wait", "gather"]
)
def test_a_cancellation_cannot_be_returned_as_a_value(wait):
    async def flow(ctx):
        await undoable(ctx, "book")
        await wait([asyncio.create_task(asyncio.sleep(60))])

    shop = Shop(flow).start()
    shop.sim.cancel("r", "enough")
    assert (shop.log, causes(shop)) == (["book", "undo book"], ["cancelled"])


@pytest.mark.parametrize("restart", [False, True])
def test_the_end_cancels_the_remaining_tasks(restart):
    async def poll(ctx):
        try:
            while True:
                await act(ctx, "lose")
        finally:
            await act(ctx, "close")

    async def flow(ctx, again: bool):
        if not again:
            tasks = [asyncio.create_task(c) for c in (poll(ctx), undoable(ctx, "held"), undoable(ctx, "refuse"))]
            await asyncio.sleep(1)
            tasks.append(asyncio.create_task(undoable(ctx, "notify")))
            if restart:
                ctx.restart(True)

    shop = Shop(flow).start(False)
    shop.sim.advance(1)
    shop.sim.resolve("act", None)
    assert (shop.log, shop.sim.status("r")) == (["lose", "refuse", "notify", "close"], "done")
    assert len(shop.events("tasks_cancelled")) == len(shop.events("unawaited_failure")) == 1


def test_locks_and_queues_order_the_calls():
    async def flow(ctx):
        queue, slots, lock = asyncio.Queue(), asyncio.Semaphore(2), asyncio.Lock()

        async def work(n):
            async with slots:
                await act(ctx, f"held {n}")
            async with lock:
                await queue.put(await asyncio.sleep(10, n))

        tasks = [asyncio.create_task(work(n)) for n in range(3)]
        return [[await queue.get(), ctx.now.second] for _ in tasks]

    sim = Shop(flow).start().sim
    for waiting in (2, 2, 1):
        assert len(sim.awaiting_approval) == waiting
        sim.approve("held")
    sim.advance(30)
    assert sim.result("r") == [[0, 10], [1, 20], [2, 30]]


def test_wait_and_as_completed_have_a_fixed_order():
    async def flow(ctx):
        for call in asyncio.as_completed([undoable(ctx, str(n)) for n in range(9)]):
            await call
        answer = ctx.receive("answer")
        done, pending = await asyncio.wait([answer, *(asyncio.sleep(9 - n, n) for n in range(9))], timeout=10)
        return [task.result() for task in done], answer in pending

    shop = Shop(flow).start()
    shop.sim.advance(10)
    assert (shop.log, shop.sim.result("r")) == (list("012345678"), [list(range(9)), True])


@pytest.mark.parametrize(
    "wait", [lambda *tasks: asyncio.gather(*tasks, return_exceptions=True), lambda *tasks: asyncio.wait(tasks)]
)
def test_an_exception_that_is_wanted_as_a_value_is_not_pending(wait):
    async def flow(ctx):
        await wait(asyncio.create_task(result(act(ctx, "refuse"))), asyncio.create_task(result(ctx.receive("address"))))

    assert "pending_failure" not in Shop(flow).start().sim.state("r")


def test_the_failure_of_a_task_is_pending_until_it_is_awaited():
    async def flow(ctx):
        task = asyncio.create_task(result(act(ctx, "refuse")))
        await ctx.receive("address")
        with contextlib.suppress(Failure):
            await task
        await ctx.receive("next")

    sim = Shop(flow).start().sim
    assert sim.state("r")["pending_failure"] == "call act: refuse"
    sim.send("flow", "r", "address")
    assert "pending_failure" not in sim.state("r")


def test_a_timeout_around_a_gather_ends_its_pending_failure():
    async def flow(ctx):
        with contextlib.suppress(Failure, TimeoutError, asyncio.TimeoutError):
            await wait_for(ctx.gather(act(ctx, "refuse"), ctx.receive("address"), fail_fast=False), 5)
        await ctx.receive("next")

    sim = Shop(flow).start().sim
    assert sim.state("r")["pending_failure"] == "call act: refuse"
    sim.advance(6)
    assert "pending_failure" not in sim.state("r")
    assert sim.state("r")["waiting"] == ["receive next"]


def test_the_loser_of_a_race_has_no_pending_failure():
    async def flow(ctx):
        racers = [ctx.receive("paid"), ctx.receive("cancel", timeout=3)]
        await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)
        await ctx.receive("address")

    sim = Shop(flow).start().sim
    sim.send("flow", "r", "paid")
    sim.advance(4)
    assert sim.state("r")["waiting"] == ["receive address"]
    assert "pending_failure" not in sim.state("r")
