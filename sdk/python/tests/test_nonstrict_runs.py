"""Runs that the SDK of 0.6.0 has begun in an app that was not strict. That SDK comes from the git history."""

import functools
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import step
from nonstrict_app import app

RELEASE = "195fe41"
TESTS = Path(__file__).parent
FEATURES = (
    "cancel_calls cancel_unstarted cancellable check_warning confirmed detail parallel pause reply_to topics types "
    "unattended withdraw"
)
SERVE = """
import sys, json
from nonstrict_app import app
for line in sys.stdin:
    print(app._program.step(json.loads(line)).strip(), flush=True)
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """Returns a function that gets the old SDK's reply to a request."""
    directory = tmp_path_factory.mktemp("sdk")
    archive = subprocess.check_output(["git", "archive", f"{RELEASE}:sdk/python", "postrider"], cwd=TESTS.parents[2])
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)

    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(map(str, (directory, TESTS)))}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-P", "-c", SERVE], env=environment, text=True, **pipes) as process:

        class Old:
            class _program:
                @staticmethod
                def step(request):
                    print(json.dumps(request), file=process.stdin, flush=True)
                    return process.stdout.readline()

        yield Old


class Run:
    """Takes the steps of one run, each with the old or the current SDK."""

    def __init__(self, old, workflow, data):
        self.request = functools.partial(step, agent=workflow, features=FEATURES.split())
        self.state, self.steps, self.calls = None, 0, []
        self.send(old, "start", data)

    def send(self, sdk, type, data=None, **fields):
        self.steps += 1
        input = {"type": type, "data": data}
        reply = self.request(sdk, state=self.state, input=input, id=str(self.steps), step=self.steps, **fields)
        self.state = reply.get("state", self.state)
        self.calls += reply.get("calls", ())
        return reply

    def finish(self, sdk, result=None, status="ok"):
        data = {**self.calls[-1], "status": status, "result": result, "error": ""}
        return self.send(sdk, "postrider.call.result", data)

    def cancel(self):
        return self.send(app, "postrider.run.cancel", {"reason": ""}, cancelled=True)

    def check(self):
        return self.request(app, state=self.state, replay="check")

    def received(self):
        """Returns what the current SDK's tool gets of the latest call."""
        (value,) = app._program.tools.by_name[self.calls[-1]["tool"]].decode(self.calls[-1]["args"]).values()
        return value


def assert_pauses(reply, place):
    assert (reply["error"]["code"], "calls" in reply) == ("pause", False)
    assert f"whose validators would have changed {place};" in reply["error"]["message"]


CART = {"cents": 108000}


def test_an_undo_keeps_its_stored_arguments(old):
    run = Run(old, "discounted", CART)
    run.finish(old)
    run.send(app, "note")  # the current SDK now writes the list
    run.cancel()
    assert run.received().total == 97200


def test_an_undo_is_still_converted_by_its_tool(old):
    run = Run(old, "in_euros", 12)
    assert "error" not in run.check()
    run.finish(old)
    assert "error" not in run.check()
    run.cancel()
    assert run.received() == 1200


def test_an_undo_that_the_tool_would_read_differently_is_refused(old):
    run = Run(old, "with_a_note", CART)
    assert "cart.total: was sent by an app that was not strict" in run.check()["error"]["message"]


@pytest.mark.parametrize(
    ("action", "place"),
    [
        ("call", "pay: cart.total"),
        ("undo", "pay: cart.total"),
        ("list", "pay_all: carts[0].total"),
        ("flag", "pay: cart.is_large"),
        ("attribute", "label: parcel.postage"),
        ("time", "log: entry.level"),
        ("send", "data.total"),
        ("ask", "data.total"),
        ("restart", "data.total"),
    ],
)
def test_a_run_pauses_before_a_value_that_was_normalized_again(old, action, place):
    run = Run(old, "later", action)
    assert run.check()["events"][0]["type"] == "workflow.check_warning"
    assert_pauses(run.send(app, "go"), place)
    assert "error" not in Run(app, "later", action).send(app, "go")


@pytest.mark.parametrize("action", ["unchanged", "converted", "switch", "rebuilt", "accepted"])
def test_any_other_value_is_sent(old, action):
    assert "calls" in Run(old, "later", action).send(app, "go")


def test_a_retry_does_not_send_another_value(old):
    run = Run(old, "later", "retry")
    run.send(old, "go")
    (timer,) = run.finish(app, status="error")["commands"]
    assert_pauses(run.send(app, timer["type"], timer["data"]), "pay: cart.total")


def test_a_run_does_not_act_on_a_result_that_was_normalized_again(old):
    run = Run(old, "dimmed", None)
    run.finish(old, 130)
    assert_pauses(run.send(app, "go"), "result")


def test_a_restarted_run_follows_the_current_rules(old):
    run = Run(old, "restarting", None)
    run.send(old, "unread")
    run.send(app, "go")
    reply = run.request(app, state=run.state, id="restart")
    assert reply["calls"][0]["args"]["cart"]["total"] == 108000


def test_a_new_run_gets_no_warning():
    assert "events" not in Run(app, "later", "call").check()


def test_the_error_for_a_converting_validator_names_the_workflow():
    reply = step(app, "in_euros", input={"type": "start", "data": 12})
    assert "convert the value in the workflow" in reply["error"]["detail"]
