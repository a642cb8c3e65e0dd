"""The functions of concurrent workflows in Sim."""

import asyncio
import contextlib
import logging
import sys
import threading

import pytest

from postrider import App, Failure, Paused, Sim
from postrider._agents.tool import on_loop
from postrider._sim import functions as _functions
from postrider._workflow import job as _job, jobs as _jobs
from postrider._workflow._cache import memory as _memory


def app_of(flow, **options):
    app = App()
    app.workflow(name="flow", **{"concurrent": True, **options})(flow)
    return app


def start(flow, wait="1m", **options):
    sim = Sim(app_of(flow, **options), function_wait=wait)
    sim.send("flow", "r", "start")
    return sim


class Hang:
    """A function that ends only by an interruption."""

    def __init__(self):
        self.began, self.ended = threading.Semaphore(0), threading.Semaphore(0)

    async def run(self):
        self.began.release()
        try:
            await asyncio.Event().wait()
        finally:
            self.ended.release()

    def has(self, event):
        return getattr(self, event).acquire(timeout=60)


def test_more_synchronous_functions_overlap_than_asyncio_has_threads():
    barrier = threading.Barrier(50, timeout=30)

    async def flow(ctx):
        return sorted(await ctx.gather(*(ctx.run(barrier.wait) for _ in range(50))))

    assert start(flow).result("r") == list(range(50))


@pytest.mark.parametrize("retry", [0, 3])
@pytest.mark.parametrize("as_lambda", [False, True])
def test_a_timeout_interrupts_a_function(retry, as_lambda):
    hang = Hang()

    async def flow(ctx):
        try:
            await asyncio.wait_for(ctx.run((lambda: hang.run()) if as_lambda else hang.run, retry=retry), 3600)
        except TimeoutError:
            return "timeout"

    sim = start(flow, wait=0)
    assert hang.has("began")
    sim.advance("1h")
    assert sim.result("r") == "timeout" and hang.has("ended")


def test_a_short_timeout_passes_in_real_time_even_if_a_thread_goes_on():
    gate = threading.Event()

    async def flow(ctx):
        began = ctx.now
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(ctx.run(gate.wait), 0.05)
        return (ctx.now - began).total_seconds()

    assert start(flow).result("r") == pytest.approx(0.05, abs=0.002)
    gate.set()


def test_the_faster_function_wins_a_race():
    hang = Hang()

    async def flow(ctx):
        racers = [ctx.run(hang.run), ctx.run(hang.has, "began")]
        done, _ = await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)
        return [racer in done for racer in racers]

    assert start(flow).result("r") == [False, True] and hang.has("ended")


@pytest.mark.parametrize("force", [False, True])
def test_a_cancellation_interrupts_a_function(force):
    hang = Hang()

    async def flow(ctx):
        ctx.undo(ctx.publish, "valve", "closed")
        await ctx.run(hang.run)

    sim = start(flow, wait=0)
    assert hang.has("began")
    sim.cancel("r", force=force)
    assert hang.has("ended") and sim.status("r") == "failed" and len(sim.messages) == (not force)


@pytest.mark.parametrize("error", [KeyError, SystemExit, asyncio.CancelledError, StopIteration])
def test_retry_covers_any_exception_and_then_raises_a_failure(error):
    attempts = []

    def broken():
        attempts.append(1)
        raise error("secret")

    async def flow(ctx):
        try:
            await ctx.run(broken, retry=2)
        except Failure as failure:
            return failure.code

    sim = start(flow)
    sim.advance("1m")
    assert len(attempts) == 3 and sim.result("r") in (error.__name__, "RuntimeError")
    last = sim.state("r")["journal"][-1]
    assert last["exception"].startswith(last["error"]) and "secret" not in last["error"]


def test_five_exceptions_pause_the_run_with_the_traceback():
    attempts = []

    async def broken():
        attempts.append(1)
        if len(attempts) <= 5:
            raise KeyError("secret")

    async def flow(ctx):
        await ctx.run(broken)

    sim = Sim(app_of(flow))
    with pytest.raises(Paused, match=r"(?s)broken has failed 5 times: KeyError at test_overlap.py.*Traceback.*secret"):
        sim.send("flow", "r", "start")
    assert "secret" not in sim.error("r")
    sim.resume("r")
    assert sim.status("r") == "done" and len(attempts) == 6


def test_an_unattended_workflow_undoes_if_its_function_keeps_hanging(monkeypatch):
    monkeypatch.setattr(_job, "MAX_SECONDS", 0.01)

    async def flow(ctx):
        ctx.undo(ctx.publish, "valve", "closed")
        await ctx.run(Hang().run)

    sim = start(flow, unattended=True)
    assert "5 times: TimeoutError" in sim.error("r") and sim.messages == [("valve", "closed")]


@pytest.mark.parametrize("unattended", [False, True])
def test_a_function_is_given_up_after_twenty_starts(unattended):
    async def flow(ctx):
        await ctx.run(Hang().run)

    sim = start(flow, wait=0, unattended=unattended)
    for _ in range(20):
        assert sim.status("r") == "idle"
        sim.stop()
        sim.start()

    assert "started 20 times" in sim.error("r") and sim.status("r") == ("failed" if unattended else "paused")
    if not unattended:
        sim.resume("r")
        assert list(sim.state("r")["starts"].values()) == [1]


@pytest.mark.parametrize("use", [lambda ctx: ctx.emit("x"), lambda ctx: ctx.sleep(1), lambda ctx: ctx.status(1)])
def test_retry_does_not_hide_the_use_of_ctx_in_a_function(use):
    async def flow(ctx):
        await ctx.run(lambda: use(ctx), retry=1)

    with pytest.raises(Paused, match="must not use ctx"):
        start(flow)


def test_loops_of_quick_functions_do_not_starve_a_timer():
    async def nothing():
        pass

    async def poll(ctx):
        while True:
            await ctx.run(nothing)

    async def flow(ctx):
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(asyncio.gather(*(poll(ctx) for _ in range(8))), 0.002)

    assert start(flow).status("r") == "done"


def test_functions_wait_their_turn_past_the_limit(monkeypatch):
    monkeypatch.setattr(_jobs, "MAX_IN_FLIGHT", 3)
    running, peaks, barrier = [], [], threading.Barrier(3, timeout=30)

    def work():
        running.append(1)
        peaks.append(len(running))
        barrier.wait()
        running.pop()

    async def flow(ctx):
        await ctx.gather(*(ctx.run(work) for _ in range(4)))

    sim = Sim(app_of(flow), function_wait="1m")
    sim.stop()
    for run in "abc":
        sim.send("flow", run, "start")
    sim.start()
    assert [sim.status(run) for run in "abc"] == ["done"] * 3 and (len(peaks), max(peaks)) == (12, 3)


def test_a_with_block_stays_open_while_its_function_is_in_flight():
    gate, seen, ended = threading.Event(), [], threading.Event()

    def request(closed):
        gate.wait(60)
        seen.append(closed.is_set())
        ended.set()

    async def flow(ctx):
        with contextlib.ExitStack() as stack:
            stack.callback((closed := threading.Event()).set)
            await ctx.run(lambda: request(closed))

    start(flow, wait=0).send("flow", "r", "other")
    gate.set()
    assert ended.wait(60) and seen == [False]


def test_a_workflow_never_sees_what_a_function_in_flight_does_to_its_variables():
    async def flow(ctx):
        lengths = []
        for _ in range(12):
            parts = []

            async def stream(parts=parts):
                parts.append("text")
                await asyncio.Event().wait()

            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(ctx.run(stream), 0.01)
            ctx.publish("length", len(parts))
            lengths.append(len(parts))
        return lengths

    assert start(flow).result("r") == [0] * 12


def test_a_replay_mutes_only_its_own_thread(capsys, caplog):
    began, asked, printed = threading.Event(), threading.Event(), threading.Event()

    def chatty():
        began.set()
        asked.wait(60)
        print("function")
        logging.warning("function")
        printed.set()

    async def flow(ctx):
        print("workflow")
        logging.warning("workflow")
        if began.is_set():
            asked.set()
            printed.wait(60)
        await ctx.run(chatty)

    sim = start(flow, wait=0)
    assert began.wait(60)
    sim.send("flow", "r", "other")
    assert capsys.readouterr().out.split() == caplog.messages == ["workflow", "function"]


def test_a_task_that_exits_does_not_stop_the_other_functions():
    async def leave():
        sys.exit(1)

    async def nested():
        await asyncio.create_task(leave())

    async def flow(ctx):
        await ctx.run(nested, retry=1, backoff=0)

    assert start(flow).status("r") == "failed" and on_loop(lambda: True)


@pytest.mark.parametrize("concurrent", [False, True])
def test_a_journal_replays_after_the_declaration_has_changed(concurrent):
    requests = []

    async def flow(ctx):
        await asyncio.wait_for(asyncio.gather(*(ctx.run(requests.append, i, retry=1) for i in range(3))), 3600)
        await ctx.receive("go")

    sim = start(flow, concurrent=concurrent)
    sim.deploy(app_of(flow, concurrent=not concurrent), force=False)
    sim.send("flow", "r", "go")
    assert sim.status("r") == "done" and sorted(requests) == [0, 1, 2]


def test_sim_returns_although_timers_keep_starting_functions():
    async def flow(ctx):
        while True:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(ctx.run(Hang().run), 0.02)

    assert len(start(flow, wait=0.2).state("r")["journal"]) < 15


def test_functions_start_after_a_gather_has_failed():
    def refuse():
        raise Failure("no")

    async def branch(ctx):
        ctx.publish("valve", "open")
        await ctx.sleep("1h")
        ctx.publish("valve", await ctx.run(str, "closed"))

    async def flow(ctx):
        await ctx.gather(ctx.run(refuse), branch(ctx), fail_fast=False)

    app = App()
    app.workflow(concurrent=True)(flow)
    sim = Sim(app)
    sim.send("flow", "r", "start")
    sim.advance("1h")
    assert sim.messages == [("valve", "open"), ("valve", "closed")] and sim.status("r") == "failed"


def test_a_slow_function_does_not_use_up_the_next_timeout(monkeypatch):
    wait, delays = _functions.Functions.wait, [7200]
    monkeypatch.setattr(_functions.Functions, "wait", lambda *args: (wait(*args)[0], delays.pop() if delays else 0))

    async def flow(ctx):
        await ctx.run(str)
        return await asyncio.wait_for(ctx.run(asyncio.sleep, 0.05, "in time"), 3600)

    assert start(flow).result("r") == "in time"


def test_the_size_of_a_workflow_leaves_out_the_functions_of_other_runs():
    async def measure():
        other = asyncio.create_task(asyncio.sleep(60, bytes(1 << 20)))
        await asyncio.sleep(0)
        return _memory.reachable([other, asyncio.get_running_loop()], [], {}, 1 << 30)

    assert asyncio.run(measure()) == (0, 0)
