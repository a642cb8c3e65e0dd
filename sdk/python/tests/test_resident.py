"""Takes steps in a real resident process, and loses or repeats them as a node may."""

import contextlib
import json
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from processes import frame

from postrider._host.program import FEATURES

PROGRAM = """
import asyncio, logging, threading
from postrider import App
from postrider._agents import tool
from postrider._workflow import job, jobs
logging.basicConfig(format="%(message)s")
app = App()

async def hang():
    logging.warning("began")
    try:
        await asyncio.Event().wait()
    finally:
        print("interrupted", end="")

async def quick():
    print("requested")

def block():
    threading.Event().wait()

async def block_loop():
    tool._DELAY_SECONDS = 0.01
    print("began")
    block()

@app.workflow(concurrent=True)
async def flow(ctx, function):
    await ctx.run(globals()[function])
"""


class Resident:
    def __init__(self, popen):
        self.popen, self.notices, self.features = popen, [], sorted(FEATURES)

    def request(self, state, input=None, run="r", number=2, branch="b", **fields):
        request = {"id": f"t/{run}/{branch}/{number}", "tenant": "t", "run": run, "branch": branch, "agent": "flow"}
        request.update(step=number, now="2030-01-01T00:00:00.000000Z", features=self.features, resident=True)
        return {**request, "state": state, "input": input, **fields}

    def step(self, *args, **fields):
        self.write(self.request(*args, **fields))
        return self.read("id")

    def read(self, member):
        """Returns the next line that has a member, and keeps the others. It passes over the heartbeats of a slow step."""
        while member not in (line := json.loads(self.popen.stdout.readline())) or "heartbeat" in line:
            if "heartbeat" not in line:
                self.notices.append(line)
        return line

    def write(self, *messages):
        self.popen.stdin.write(b"".join(map(frame, messages)))
        self.popen.stdin.flush()

    def begin(self, function, run="r"):
        return self.step(None, {"type": "start", "data": function, "source": "cli"}, run, 1)["state"]

    def expect(self, notice):
        while notice not in self.notices:
            self.notices.append(json.loads(self.popen.stdout.readline()))
        self.notices.remove(notice)

    def prints(self, text, run="r"):
        self.expect({"output": text, "run": f"t/{run}", "agent": "flow"})


@pytest.fixture
def start(tmp_path):
    with contextlib.ExitStack() as stack:

        def start(settings=""):
            (tmp_path / "app.py").write_text(f"{PROGRAM}\n{settings}\napp.main()")
            env = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
            pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
            popen = stack.enter_context(subprocess.Popen([sys.executable, "app.py"], cwd=tmp_path, env=env, **pipes))
            deadline = threading.Timer(60, popen.kill)
            deadline.start()
            stack.callback(deadline.cancel)
            stack.callback(popen.kill)
            return Resident(popen)

        yield start


def test_a_step_with_an_input_starts_nothing(start):
    assert "starts" not in start().begin("hang")


def test_without_the_mark_a_function_runs_within_its_step(start):
    process = start()
    reply = process.step(process.begin("quick"), resident=False)
    assert "defer" not in reply and reply["state"]["next"]["status"] == "ok"


@pytest.mark.parametrize("again", [{}, {"branch": "rewound"}])
def test_a_repeated_or_rewound_step_replaces_its_function(start, again):
    process = start()
    state = process.begin("hang")
    process.step(state)
    process.prints("began")
    assert process.step(state, **again)["defer"]
    process.prints("interrupted")
    process.prints("began")


def test_a_result_outlasts_a_step_that_is_not_committed(start):
    process = start()
    state = process.step(process.begin("quick"))["state"]
    process.prints("requested")
    process.expect({"wake": "t/r"})
    for _ in range(2):
        assert process.step(state, number=3)["state"]["next"]["status"] == "ok"


def test_a_late_interrupt_spares_the_new_branch(start):
    process = start()
    state = process.step(process.begin("hang"))["state"]
    process.write({"interrupt": "t/r", "branch": "old"})
    assert process.step(state, number=3)["state"] == state


def test_a_run_that_does_not_come_loses_its_turn(start):
    process = start("jobs.MAX_IN_FLIGHT, jobs.TURN_SECONDS = 1, 0.01")
    states = [process.step(process.begin("hang", run), run=run)["state"] for run in ("r", "paused", "last")]
    assert ["starts" in state for state in states] == [True, False, False]

    process.write({"interrupt": "t/r", "branch": "b"})
    process.expect({"wake": "t/last"})
    process.step(states[2], run="last", number=3)
    process.prints("began", "last")


def test_a_thread_that_hangs_ends_the_process(start):
    process = start("job.MAX_SECONDS = job.GRACE_SECONDS = 0.01")
    process.step(process.begin("block"))
    assert process.popen.wait() == 1 and b"ctx.run block hangs" in process.popen.stderr.read()


@pytest.mark.parametrize("function", ["hang", "block"])
def test_the_process_exits_without_waiting_for_its_functions(start, function):
    process = start()
    process.step(process.begin(function))
    process.popen.stdin.close()
    assert (process.popen.wait(), process.popen.stderr.read()) == (0, b"")


def test_a_run_that_is_ended_by_force_leaves_the_queue(start):
    process = start("jobs.MAX_IN_FLIGHT = 1")
    for run in ("r", "ended"):
        process.step(process.begin("hang", run), run=run)
    process.expect({"full": True})
    process.write({"interrupt": "t/ended", "branch": "b"})
    process.expect({"full": False})


def test_the_log_names_the_line_that_blocks_the_loop(start):
    process = start()
    process.step(process.begin("block_loop"))
    process.prints("began")
    process.write({"interrupt": "t/r", "branch": "b"})
    assert process.popen.stderr.readline().startswith(b"workflow.blocked: app.py:")


def test_the_log_names_that_line_without_a_further_request(start):
    process = start("tool._DELAY_SECONDS = 1; from postrider._host import reader; reader.LEASE_SECONDS = 1")
    process.step(process.begin("block_loop"))
    assert process.popen.stderr.readline().startswith(b"workflow.blocked: app.py:")


OTHERS = """
tool._DELAY_SECONDS = 3600
starts = []

@app.workflow
async def other(ctx):
    return threading.current_thread() is threading.main_thread()

@app.workflow(concurrent=True)
async def calls(ctx):
    starts.append(None)
    for _ in range(10):
        await ctx.call("tool")
    return len(starts)

async def block_later():
    for _ in range(100):
        await asyncio.sleep(0)
    print("began")
    block()
"""
ENDLESS_LEASE = "from postrider._host import reader; reader.LEASE_SECONDS = 3600"
START = {"type": "start", "data": None, "source": "cli"}


@pytest.mark.parametrize("function", [None, "block_loop", "block_later"])
def test_another_agents_step_does_not_depend_on_the_loop(start, function):
    process = start(OTHERS + ("" if function else ENDLESS_LEASE))
    state = process.begin(function or "quick")
    if function:
        process.step(state)
        process.prints("began")
    assert process.step(None, START, "o", 1, agent="other", resident=False)["state"]["outcome"] == {"result": True}


@pytest.mark.parametrize("rest, status", [(b"", 0), (b"{\n", 1)])
def test_the_process_exits_while_the_loop_reads(start, rest, status):
    process = start(OTHERS + ENDLESS_LEASE)
    state = process.begin("quick")
    assert "state" in process.step(state, {"type": "note", "data": "in several reads " * 10_000})
    process.popen.stdin.write(rest)
    process.popen.stdin.close()
    assert process.popen.wait() == status


def starts_after_calls(process, runs):
    """Lets runs take turns until they end, and returns how often the workflow has been started by then."""
    replies = {run: process.step(None, START, run, 1, agent="calls") for run in runs}
    for number in range(2, 12):
        for run, reply in replies.items():
            result = {"id": reply["calls"][0]["id"], "status": "ok", "result": None, "error": ""}
            input = {"type": "postrider.call.result", "data": result}
            replies[run] = process.step(reply["state"], input, run, number, agent="calls")
    return replies[runs[-1]]["state"]["outcome"]["result"]


def test_a_short_run_is_replayed_only_to_check_a_new_call_site(start):
    process = start(OTHERS)
    assert [starts_after_calls(process, [run]) for run in ("first", "second")] == [2, 3]


def test_only_memory_limits_the_short_runs_that_take_turns(start):
    process = start(OTHERS)
    before = starts_after_calls(process, ["first"])
    assert starts_after_calls(process, [f"r{i}" for i in range(200)]) - before == 200


QUICK = """
from postrider import Failure
jobs.REVISION_SECONDS = 3600
starts = []

async def answer():
    print("executed")
    return 42

async def refuse():
    raise Failure("no")

async def invalid():
    return object()

async def large():
    return "x" * jobs.MAX_STATE

@app.workflow(concurrent=True)
async def timed(ctx):
    starts.append(None)
    try:
        return [await asyncio.wait_for(ctx.run(answer), 1), len(starts)]
    except asyncio.TimeoutError:
        return await ctx.receive("go")

@app.workflow(concurrent=True)
async def speaks(ctx, hangs):
    print("printed", ctx.run_name)
    logging.warning("logged")
    print("unfinished", end="")
    if hangs:
        block()
"""


@pytest.fixture
def start_with_features(start):
    def start_with_features(settings=""):
        process = start(QUICK + settings)
        process.features = sorted({*FEATURES, "batches", "revisions"})
        return process

    return start_with_features


def revised(process):
    """Returns the timer of a run of timed, the reply that starts its function, and the revision of that."""
    started = process.step(None, START, number=1, agent="timed")
    first = process.step(started["state"], agent="timed")
    return {**started["commands"][0], "source": "timer"}, first, process.read("wake")["revision"]


def test_only_a_node_with_the_features_gets_their_lines(start, start_with_features):
    new, old = start_with_features(), start(QUICK)
    for process in (new, old):
        process.step(process.begin("answer"))
    assert "revision" in new.read("wake") and new.notices[0] == {"features": ["batches", "revisions"]}
    assert old.read("wake") == {"wake": "t/r"} and all("output" in notice for notice in old.notices)


@pytest.mark.parametrize("function", ["answer", "refuse"])
def test_a_revision_has_the_state_of_the_step_that_it_saves(start_with_features, function):
    process = start_with_features()
    first = process.step(process.begin(function))
    revision = process.read("wake")["revision"]
    assert revision == {**first, "state": process.step(first["state"], number=3)["state"]}
    assert first["defer"] and "next" in revision["state"]


@pytest.mark.parametrize(
    "function, settings", [("invalid", ""), ("large", ""), ("answer", "jobs.REVISION_SECONDS = 0")]
)
def test_an_error_a_large_result_or_a_late_one_revises_nothing(start_with_features, function, settings):
    process = start_with_features(settings)
    process.step(process.begin(function))
    assert process.read("wake") == {"wake": "t/r"}


def test_a_revised_workflow_is_resumed_without_a_replay(start_with_features):
    process, starts = start_with_features(), []
    for _ in range(3):  # the first run is replayed to check its call sites
        state = revised(process)[2]["state"]
        starts.append(process.step(state, number=3, agent="timed")["state"]["outcome"]["result"][1])
    assert starts[2] == starts[1] + 1


@pytest.mark.parametrize("input", ["timer", "cancel"])
def test_an_earlier_input_discards_a_revised_result(start_with_features, input):
    process = start_with_features()
    timer, first, revision = revised(process)
    cancel = {"input": {"type": "postrider.run.cancel", "data": {"reason": ""}}, "cancelled": True}
    fields = {"number": 3, "agent": "timed", **({"input": timer} if input == "timer" else cancel)}

    reply = process.step(revision["state"], **fields)
    assert reply == process.step(first["state"], **fields) and "next" not in reply["state"]


def test_a_revised_result_outlasts_another_input_and_its_process(start_with_features):
    state = revised(start_with_features())[2]["state"]

    process = start_with_features()
    reply = process.step(state, {"type": "note", "data": None}, number=3, agent="timed")
    assert reply["next"] == "continue" and "defer" not in reply
    assert process.step(reply["state"], number=4, agent="timed")["state"]["outcome"]["result"][0] == 42
    assert not any("output" in notice for notice in process.notices)


def test_a_batched_step_sends_its_output_and_reply_before_the_next_begins(start_with_features):
    process = start_with_features()
    inputs = {run: {**START, "data": run == "hangs"} for run in ("a", "b", "hangs")}
    process.write(*(process.request(None, inputs[run], run, 1, agent="speaks", batched=True) for run in inputs))

    process.read("features")
    for run in "ab":
        assert process.read("id")["id"] == f"t/{run}/b/1"
        assert process.notices == [{"output": text} for text in (f"printed {run}", "logged", "unfinished")]
        process.notices.clear()


def test_a_quick_function_ends_between_the_slices_of_a_slow_batch(start_with_features):
    process = start_with_features(f"{ENDLESS_LEASE}; reader._SLICE_SECONDS = -1")
    state = process.begin("answer")
    hangs = process.request(None, {**START, "data": True}, "hangs", 1, agent="speaks", batched=True)
    process.write(process.request(state, batched=True), hangs)
    assert process.read("revision")["wake"] == "t/r"


def test_the_log_names_a_step_that_blocks_within_a_batch(start_with_features):
    process = start_with_features("tool._DELAY_SECONDS = 0.01")
    state = process.begin("hang")
    hangs = process.request(None, {**START, "data": True}, "hangs", 1, agent="speaks", batched=True)
    process.write(process.request(state, batched=True), hangs)
    assert any(line.startswith(b"workflow.blocked: app.py:") for line in process.popen.stderr)
