"""What the cache saves, what it must still notice, and its bound. test_generated.py compares its replies."""

import contextlib
import contextvars
import decimal
import fcntl
import gc
import io
import itertools
import random
import sqlite3
import threading
import tracemalloc
from dataclasses import dataclass

import pytest
from conftest import app_of
from processes import answer, frame

from postrider import Failure, Sim, on
from postrider._base import json as _json
from postrider._host import program as _program, server as _server
from postrider._workflow import checksums as _checksums, step as _step
from postrider._workflow._cache import cache as _cache

LOCK, VARIABLE, LOCAL = threading.Lock(), contextvars.ContextVar("variable"), threading.local()
SETTINGS, ACTIVE = {}, []
current = None


class Run:
    """Takes the steps of one run, and gives it at once whatever it waits for."""

    def __init__(self, app, cache, name="r", result=1):
        self.program, self.cache, self.result = app._program, cache, result
        self.request = {"tenant": "t", "run": name, "agent": "flow", "now": "2030-01-01T00:00:00.000000Z", "step": 0}
        self.request.update(features=sorted(_program.FEATURES), state=None, input={"type": "start", "data": None})
        self.inputs, self.calls, self.error = [], [], None

    def step(self, times=1):
        for _ in range(times):
            self.request.update(id=str(self.request["step"]), step=self.request["step"] + 1)
            reply = _json.loads(answer(self.program, self.cache, self.request).decode())
            if "error" in reply:
                self.error = reply["error"]["message"]
                break

            self.inputs += reply.get("commands", [])
            for call in reply.get("calls", []):
                self.calls.append(call["args"])
                data = {"id": call["id"], "status": "ok", "result": self.result, "error": ""}
                self.inputs.append({"type": "postrider.call.result", "data": data})
            self.request.update(state=reply["state"], input=None if reply["next"] == "continue" else self.take_input())
        return self

    def take_input(self):
        return self.inputs.pop(0) if self.inputs else {"type": "message", "data": self.result}


@pytest.fixture
def cache():
    with contextlib.closing(_cache.Cache(16 << 20)) as cache:
        yield cache


@pytest.fixture
def replayed(monkeypatch):
    """Lists the entries that have been replayed."""
    entries, apply = [], _step.Step._apply

    def _apply(step, entry, live):
        entries.extend([] if live else [entry["step"]])
        apply(step, entry, live)

    monkeypatch.setattr(_step.Step, "_apply", _apply)
    return entries


async def repeat(ctx, argument=int, times=1000):
    for _ in range(times):
        await ctx.call("act", argument())


async def endless(ctx):
    await repeat(ctx)


async def guarded_call(ctx):
    try:
        with contextlib.suppress(KeyError):
            await ctx.call("act")
    finally:
        ctx.undo("act")


LOOPS = {
    "call": lambda ctx: ctx.call("act", retry=1),
    "guarded": guarded_call,
    "run": lambda ctx: ctx.run(lambda: ACTIVE.count(1)),
    "receive": lambda ctx: ctx.receive("message"),
    "sleep": lambda ctx: ctx.sleep("1h"),
    "gather": lambda ctx: ctx.gather(*[ctx.call("act", i) for i in range(200)]),
}


@pytest.mark.parametrize("loop", LOOPS)
def test_a_step_replays_few_entries(loop, cache, replayed):
    async def flow(ctx):
        while True:
            await LOOPS[loop](ctx)

    assert Run(app_of(flow), cache).step(200).error is None
    assert len(replayed) < 4 * 200


def test_a_wide_gather_is_kept_from_its_first_result(cache, replayed):
    async def flow(ctx):
        await LOOPS["gather"](ctx)

    assert Run(app_of(flow), cache).step(20).error is None
    assert replayed == [1]


def test_a_process_replays_only_the_steps_of_the_others(cache, replayed):
    run = Run(app_of(endless), cache).step(22)
    program = run.program
    run.program, run.cache = app_of(endless)._program, _cache.Cache(0)
    run.step(2)
    run.program, run.cache = program, cache
    replayed.clear()
    run.step()
    assert replayed == [23, 24]


@pytest.mark.parametrize("change", [{"branch": "b"}, {"tenant": "u"}, {"unattended": True}, {"attempt": 2}, "idle"])
def test_other_circumstances_need_a_replay(change, cache, replayed):
    run = Run(app_of(endless), cache).step(22)
    if change == "idle":
        next(iter(cache._kept.values())).used -= 301
    else:
        run.request.update(change)
    replayed.clear()
    run.step()
    assert len(replayed) == 22


def test_a_check_neither_uses_nor_disturbs_a_concurrent_workflow(cache, replayed):
    run = Run(app_of(endless, concurrent=True), cache).step(22)
    replayed.clear()
    answer(run.program, cache, {**run.request, "input": None, "replay": "check"})
    assert len(replayed) == 22
    assert len(cache._kept) == 1
    run.step(5)
    assert len(replayed) == 22


@pytest.mark.parametrize("before", [0, 20])
def test_a_varying_argument_pauses_after_one_call(before, cache):
    numbers = itertools.count()

    async def flow(ctx):
        await repeat(ctx, times=before)
        await repeat(ctx, numbers.__next__)

    app = app_of(flow)
    for name in "ab":
        run = Run(app, cache, name).step(30)
        assert "does not match" in run.error and len(run.calls) == before + 1


@pytest.mark.parametrize("length, calls", [(100, 36), (23, 23)])
def test_a_late_variation_is_found_by_doubling_or_before_a_long_wait(length, calls, cache):
    numbers = itertools.count()

    async def flow(ctx):
        for i in range(length):
            await ctx.call("act", next(numbers) if i == 20 else 0)
        await ctx.sleep("1d")

    run = Run(app_of(flow), cache).step(calls + 1)
    assert "does not match" in run.error and len(run.calls) == calls


def test_checks_and_evictions_repeat_nothing(cache, capsys):
    async def flow(ctx):
        try:
            for i in range(30):
                await ctx.run(print, "run", i)
                print("line", i)
                await ctx.receive("message")
        finally:
            print("closed")

    Run(app_of(flow), cache).step(90)
    assert cache._kept
    cache._drop_all()
    assert capsys.readouterr().out == "".join(f"run {i}\nline {i}\n" for i in range(30))


async def holds_a_lock(ctx):
    assert not LOCK.locked()
    with LOCK, contextlib.suppress(KeyError):
        await repeat(ctx)


async def acquires_a_lock(ctx):
    assert LOCK.acquire(blocking=False)
    try:
        await repeat(ctx)
    finally:
        LOCK.release()


async def registers_itself(ctx):
    ACTIVE.append(ctx.run_name)
    try:
        await repeat(ctx, ACTIVE.copy)
    finally:
        ACTIVE.pop()


async def sets_its_context(ctx):
    VARIABLE.set(ctx.run_name)
    decimal.getcontext().prec = len(ctx.run_name)
    await repeat(ctx, lambda: [VARIABLE.get(), decimal.Decimal(1) / 3])


async def seeds(ctx):
    random.seed(ctx.run_name)
    await repeat(ctx, random.random)


def set_current(name):
    global current
    current = name


async def sets_a_variable(ctx):
    set_current(ctx.run_name)
    await repeat(ctx, lambda: current)


async def sets_an_item(ctx):
    SETTINGS["run"] = ctx.run_name
    await repeat(ctx, SETTINGS.copy)


async def sets_a_thread_local(ctx):
    LOCAL.run = ctx.run_name
    await repeat(ctx, lambda: LOCAL.run)


async def changes_a_variable_in_run(ctx):
    messages = []
    while True:
        await ctx.run(lambda: messages.append("system"))
        await ctx.call("act", messages)


@pytest.mark.parametrize(
    "flow",
    [
        holds_a_lock,
        acquires_a_lock,
        registers_itself,
        sets_its_context,
        seeds,
        sets_a_variable,
        sets_an_item,
        sets_a_thread_local,
        changes_a_variable_in_run,
    ],
)
def test_runs_do_not_affect_each_other(flow, cache):
    def interleave(cache):
        app = app_of(flow)
        runs = [Run(app, cache, name) for name in ("a", "bb")]
        for run in runs * 30:
            assert run.step().error is None
        return [run.calls for run in runs]

    with decimal.localcontext():
        assert interleave(_cache.Cache(0)) == interleave(cache)


SHAPES = {
    "small": (1, int),
    "text": ("é" * 1000, int),
    "records": ([{"id": i * 1000, "tags": ["ab"]} for i in range(10)], int),
    "large variable": (1, lambda: [bytes(1000 + i) for i in range(50)]),
    "too large": (1, lambda: bytes(1 << 20)),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_the_bound_holds_for_measured_memory(shape):
    result, make = SHAPES[shape]
    limit = 500_000

    async def flow(ctx):
        held = [make()]
        while True:
            held.append(await ctx.receive("message"))

    with contextlib.closing(_cache.Cache(int(limit / _cache._FILL))) as cache:
        app = app_of(flow, concurrent=True)
        request = Run(app, cache, result=result).step(17).request
        tracemalloc.start()
        for i in range(25):
            run = Run(app, cache, result=result)
            run.request = {**request, "run": str(i)}
            run.step(3)
        del run
        gc.collect()
        used = tracemalloc.get_traced_memory()[0]

    # A table of the interpreter may have grown meanwhile, so the cache's share is what closing it frees.
    gc.collect()
    left = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert used - left < limit and left < limit
    assert shape == "too large" or used - left > limit / 3


@pytest.mark.parametrize("in_loop", [False, True])
@pytest.mark.parametrize("lead", [0, 9, 37])
def test_the_state_of_a_library_reaches_no_other_run(in_loop, lead, cache):
    library = io.StringIO()

    async def flow(ctx):
        library.customer = ctx.run_name
        while True:
            if in_loop:
                library.customer = ctx.run_name
            await ctx.call("act")
            await ctx.call("act", library.customer)

    app = app_of(flow)
    a, b = Run(app, cache, "first").step(lead), Run(app, cache, "second")
    for _ in range(40):
        a.step(), b.step()

    assert (a.error, b.error) == (None, None)
    assert "second" not in str(a.calls) and "first" not in str(b.calls)


def test_a_function_runs_once_after_another_branch_has_failed(cache):
    executed = io.StringIO()

    async def fail(ctx):
        await ctx.call("act")
        raise Failure("refused")

    async def read(ctx):
        await ctx.call("act")
        for i in range(40):
            await ctx.run(executed.write, f"{ctx.run_name}{i} ")

    async def flow(ctx):
        await ctx.gather(fail(ctx), read(ctx), fail_fast=False)

    app = app_of(flow, concurrent=True)
    runs = [Run(app, cache, name) for name in "ab"]
    for run in runs:
        run.request["features"].append("withdraw")
    for run in runs * 44:
        assert run.step().error is None
    assert executed.getvalue().split() == [f"{name}{i}" for i in range(40) for name in "ab"]


def test_concurrent_runs_replay_few_entries_even_in_a_with_block(cache, replayed):
    async def flow(ctx):
        with io.StringIO():
            await repeat(ctx)

    app = app_of(flow, concurrent=True)
    a, b = Run(app, cache, "a"), Run(app, cache, "b")
    for _ in range(400):
        a.step(), b.step()
    assert len(replayed) < 6 * 800


@pytest.mark.parametrize(
    "other",
    [
        {"agent": "handler", "run": "h", "state": None, "input": {"type": "start", "data": None}},
        {"run": "short", "state": None, "input": {"type": "start", "data": None}},
        {"agent": "declared", "run": "c"},
        {"replay": "check", "input": None},
        {"tenant": "other"},
        {"branch": "other"},
    ],
)
def test_a_workflow_is_closed_before_other_code_executes(other, cache):
    events = []

    async def flow(ctx):
        events.append("executed")
        try:
            await repeat(ctx)
        finally:
            events.append("closed")

    app = app_of(flow)
    app.workflow(name="declared", concurrent=True)(flow)

    @app.agent
    class Handler:
        @on("start")
        def start(self, ctx):
            events.append("executed")

    run = Run(app, cache).step(22)
    events.clear()
    answer(run.program, cache, {**run.request, **other})
    assert events[:2] == ["closed", "executed"]


def test_a_workflow_is_closed_before_a_concurrent_one_resumes(cache):
    async def flow(ctx):
        await repeat(ctx, lambda: set_current("other"))

    other, run = Run(app_of(flow, concurrent=True), cache, "other").step(22), Run(app_of(sets_a_variable), cache)
    for _ in range(30):
        run.step(), other.step()
    assert run.error is None and "other" not in str(run.calls)


def test_an_eviction_does_not_reach_a_kept_workflow(replayed):
    async def flow(ctx):
        try:
            await repeat(ctx)
        finally:
            set_current("evicted")

    with contextlib.closing(_cache.Cache(1 << 20)) as cache:
        for i in range(30):
            Run(app_of(flow, concurrent=True), cache, str(i)).step(20)
        before = len(cache._kept)
        replayed.clear()

        run = Run(app_of(sets_a_variable), cache).step(500)
        assert run.error is None and "evicted" not in str(run.calls)
        assert len(cache._kept) < before and len(replayed) < 4 * 500


def test_a_second_execution_of_the_run_does_not_reach_a_kept_workflow(cache, always_resume):
    async def fail(ctx):
        await ctx.call("act")
        raise Failure("refused")

    async def flow(ctx):
        set_current("set")
        ctx.undo("act")
        try:
            await ctx.gather(fail(ctx), repeat(ctx, lambda: current), fail_fast=False)
        except Failure:
            set_current("handled")

    run = Run(app_of(flow), cache)
    run.request["features"].append("withdraw")
    assert run.step(20).error is None and "handled" not in str(run.calls)


@pytest.mark.parametrize("how", ["with", "generator", "async generator"])
def test_a_transaction_is_not_held_between_steps(how, cache, tmp_path):
    db, tool = (sqlite3.connect(tmp_path / "db", timeout=0) for _ in range(2))

    def rows():
        with db:
            yield db.execute("BEGIN EXCLUSIVE")

    async def pages(ctx):
        with db:
            db.execute("BEGIN EXCLUSIVE")
            yield await repeat(ctx)

    async def flow(ctx):
        if how == "generator":
            for _ in rows():
                await repeat(ctx)
        if how == "async generator":
            async for _ in pages(ctx):
                pass
        with db:
            db.execute("BEGIN EXCLUSIVE")
            await repeat(ctx)

    with contextlib.closing(db), contextlib.closing(tool):
        assert Run(app_of(flow), cache).step(22).error is None
        tool.execute("BEGIN EXCLUSIVE")


def test_a_file_lock_is_not_held_between_steps(cache, tmp_path):
    async def flow(ctx):
        fcntl.flock(own, fcntl.LOCK_EX)
        try:
            await repeat(ctx)
        finally:
            fcntl.flock(own, fcntl.LOCK_UN)

    with open(tmp_path / "lock", "w") as own, open(tmp_path / "lock") as tool:
        assert Run(app_of(flow), cache).step(22).error is None
        fcntl.flock(tool, fcntl.LOCK_EX | fcntl.LOCK_NB)


async def shares_a_generator_with_run(ctx):
    random.seed(1)
    while True:
        await ctx.run(random.random)
        await ctx.call("act", random.random())


@pytest.mark.parametrize("flow", [changes_a_variable_in_run, shares_a_generator_with_run])
def test_a_function_of_run_does_not_affect_a_kept_workflow(flow, cache):
    assert Run(app_of(flow), cache).step(90).calls == Run(app_of(flow), _cache.Cache(0)).step(90).calls


class Library:
    requests = 0

    def get(self):
        self.requests += 1


LIBRARY = Library()


def test_a_function_of_run_may_change_the_state_of_a_module(cache, replayed):
    async def flow(ctx):
        while True:
            await ctx.run(LIBRARY.get)

    assert Run(app_of(flow), cache).step(200).error is None
    assert len(replayed) < 4 * 200


@pytest.mark.parametrize("names, concurrent, hints", [("ab", False, 1), ("ab", True, 0), ("a", False, 0)])
def test_costly_replays_suggest_the_declaration_once(names, concurrent, hints, cache, capsys):
    app = app_of(endless, concurrent=concurrent)
    runs = [Run(app, cache, name) for name in names]
    for steps, want in (95, 0), (65, hints):
        for run in runs * steps:
            run.step()
        log = capsys.readouterr().err
        assert log.count("concurrent=True") == log.count("shared state") == want


@pytest.mark.parametrize("concurrent", [False, True])
def test_sim_shows_the_state_that_concurrent_runs_share(concurrent):
    seen, active = set(), []

    async def flow(ctx):
        set_current(name := ctx.run_name)
        active.append(name)
        try:
            while True:
                await ctx.sleep("1s")
                await ctx.run(lambda: seen.add(current == name))
        finally:
            active.remove(name)

    sim = Sim(app_of(flow, concurrent=concurrent))
    for name in "ab":
        sim.send("flow", name, "start")
    sim.advance("30s")
    assert (False in seen) == concurrent and not active


def test_concurrent_is_declared_only_if_true():
    assert "concurrent" not in app_of(endless)._program.describe()["agents"][0]
    assert app_of(endless, concurrent=True)._program.describe()["agents"][0]["concurrent"] is True
    with pytest.raises(TypeError, match="concurrent must be True or False"):
        app_of(endless, concurrent=4)


def test_a_short_workflow_is_not_kept_during_a_long_wait(cache):
    async def flow(ctx):
        while True:
            await ctx.receive("message")

    Run(app_of(flow), cache).step(14)
    assert not cache._kept


def test_a_line_is_parsed_by_its_structure(cache):
    run, rng = Run(app_of(endless, concurrent=True), cache).step(12), random.Random(1)
    line, state = frame(run.request), run.request["state"]
    inserts = [b" ", b"0", b"]", b"}", b",{}", b',"state":1', b',"run":"x"', b',"journal":[]', b',"replay":"check"']
    inserts += [b',"x":' + _json.to_bytes(state), b',"x":' + line.strip()]
    places = [i for i, byte in enumerate(line) if byte in b",]}" and not 400 < i < len(line) - 200]

    for _ in range(2000):
        at = rng.choice(places)
        changed = line[:at] + rng.choice(inserts) + line[at + rng.randrange(2) :]
        try:
            want = _json.loads(changed.decode())
        except ValueError:
            with pytest.raises(ValueError):
                cache.parse(changed)
            continue

        got = cache.parse(changed)
        if isinstance(match := got["state"], _cache._Match):
            got["state"] = {**match.rest, "journal": state["journal"] + match.rest["journal"]} if match.rest else state
        assert got == want


def test_the_known_entries_are_not_copied_from_the_pipe(cache):
    run = Run(app_of(endless), cache, result="x" * 50_000).step(22)
    line = frame(run.request)
    pipe = io.BytesIO(line)
    lines = filter(None, _server._lines(pipe))
    assert isinstance(cache.parse(next(lines))["state"], _cache._Match)

    pipe.seek(0)
    tracemalloc.start()
    try:
        assert isinstance(cache.parse(next(lines))["state"], _cache._Match)
        assert tracemalloc.get_traced_memory()[1] < len(line) / 2
    finally:
        tracemalloc.stop()


def test_lines_may_have_any_length(monkeypatch):
    monkeypatch.setattr(_server, "_BUFFER", 4)
    monkeypatch.setattr(_server, "_MAX_BUFFER", 8)
    rng = random.Random(1)
    for _ in range(300):
        text = bytes(rng.choices(b"abcdef \n", k=rng.randrange(100)))
        lines = filter(None, _server._lines(io.BytesIO(text)))
        assert list(map(bytes, lines)) == [line for line in io.BytesIO(text) if line.strip()]


@dataclass
class Message:
    content: object = None


def test_the_checksum_of_a_growing_list_sees_every_change():
    rng, checksums, messages, encoded = random.Random(1), _checksums.Checksums(), [], []

    def canonical(value):
        encoded.append(len(value[0][1]))
        return _json.encode(value, canonical=True)

    for turn in range(200):
        messages += [Message(1) for _ in range(rng.randrange(3))]
        if turn % 10 == 9:
            rng.choice(messages).content = rng.choice([True, None, 1.5, "é"])
        arguments = [(turn, messages), {"model": "m"}]
        assert checksums.of(arguments, canonical) == _json.checksum(arguments)
    assert sum(count > 8 for count in encoded) <= 21


def test_the_setting(monkeypatch):
    for text, limit in {"": 16 << 20, "0": 0, "3": 3 << 20}.items():
        monkeypatch.setenv(_cache.SETTING, text)
        assert _cache.configured()._limit == limit
    for text in ("-1", "1.5", "16MiB"):
        monkeypatch.setenv(_cache.SETTING, text)
        with pytest.raises(SystemExit, match="POSTRIDER_SDK_CACHE_MIB must be a whole number"):
            _cache.configured()
