"""How a Sim reaches the node's rules of devices, and what the SDK answers when those call the app's functions."""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from conftest import step

import postrider
from postrider import App, DeviceNotice, Sim
from postrider._sim import device_rules as _rules
from postrider._values import notes as _notes

HOLD = {"value": "ON", "duration": "1h"}
LOCK = {"value": "OFF", "duration": "1h", "lock": True}

PROGRAM = """
import os, sys
from postrider import App, Sim

def boot():
    app = App()
    app.devices("d", ["1"], command="d/set", report="d/state", rest="OFF")
    assert Sim(app).messages == [("d/set", "OFF")]
"""


def valve(**options):
    app = App()
    app.devices("d", ["1"], **{"command": "d/set", "report": "d/state", "rest": "OFF", **options})
    return app


def commands(sim):
    payloads = [message.payload for message in sim.messages]
    del sim.messages[:]
    return payloads


def open_and_close(value="ON"):
    sim = Sim(valve())
    sim.send("d", "d-1", "hold", {**HOLD, "value": value})
    sim.send("d", "d-1", "release")
    assert commands(sim) == ["OFF", value, "OFF"]


def run_python(code, sdk=Path(postrider.__file__).parents[1], **env):
    command = [sys.executable, "-P", "-X", "dev", "-W", "error", "-c", code]
    env = {**os.environ, "PYTHONPATH": str(sdk), **env}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.fixture
def binary(tmp_path, monkeypatch):
    """The place of the only postrider on the PATH."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(_rules, "_idle", [])
    return tmp_path / "postrider"


def write_script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def test_a_sim_without_devices_needs_no_binary():
    code = "import sys; from postrider import App, Sim; Sim(App()); print(*sys.modules)"
    assert {"postrider._sim.device_rules", "subprocess"}.isdisjoint(run_python(code, PATH="").split())


@pytest.mark.parametrize("make", [lambda path: None, Path.mkdir, Path.touch])
def test_a_missing_binary_is_explained(binary, make):
    make(binary)
    with pytest.raises(RuntimeError, match=r"needs the postrider binary, .* nor on the PATH; install"):
        Sim(valve())


@pytest.mark.parametrize("script", ["exit 2", """echo '{"device_rules":2}'; read line"""])
def test_a_binary_of_another_release_is_named(binary, script):
    write_script(binary, script)
    with pytest.raises(RuntimeError, match=f"{binary} is older or newer; install"):
        Sim(valve())


def test_a_binary_that_cannot_start_is_named(binary):
    binary.write_bytes(b"\x7fELF of another platform")
    binary.chmod(0o755)
    with pytest.raises(RuntimeError, match=f"cannot start {binary}"):
        Sim(valve())


def test_a_binary_that_hangs_is_given_up(binary, monkeypatch):
    write_script(binary, """echo '{"device_rules":1}'; read request; read never""")
    monkeypatch.setattr(_rules, "_TIMEOUT", 0.1)
    with pytest.raises(RuntimeError, match="has not answered"):
        Sim(valve())


@pytest.mark.parametrize(("packages", "scripts"), [("lib/python3.15/site-packages", "bin"), ("target", "target/bin")])
def test_the_binary_of_the_pip_package_precedes_the_path(tmp_path, packages, scripts):
    (tmp_path / packages / "postrider-0.7.0.dist-info").mkdir(parents=True)
    (tmp_path / packages / "postrider").symlink_to(Path(postrider.__file__).parent)
    (tmp_path / scripts).mkdir()
    (tmp_path / scripts / "postrider").symlink_to(_rules._find_binary())
    write_script(tmp_path / "postrider", "exit 2")
    run_python(PROGRAM + "boot()", tmp_path / packages, PATH=str(tmp_path))


def test_all_sims_share_a_process():
    open_and_close()
    processes = list(_rules._idle)
    open_and_close()
    assert _rules._idle == processes != []


def test_the_process_ends_with_the_interpreter():
    pid = run_python(PROGRAM + "boot(); print(sys.modules['postrider._sim.device_rules']._idle[0]._pid)")
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid), 0)


def test_a_forked_child_has_its_own_process():
    fork = """
boot()
child = os.fork()
for _ in range(50):
    boot()
if child:
    assert os.waitpid(child, 0)[1] == 0
    boot()
print(sys.modules["postrider._sim.device_rules"]._idle[0]._pid)
"""
    assert len(set(run_python(PROGRAM + fork).split())) == 2


def test_threads_get_their_own_replies():
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(open_and_close, range(60)))


def test_a_process_that_has_died_is_replaced():
    sim = Sim(valve())
    for process in _rules._idle:
        os.kill(process._pid, signal.SIGKILL)
    sim.send("d", "d-1", "hold", HOLD)
    assert commands(sim) == ["OFF", "ON"]


def test_an_interrupted_step_leaves_no_reply_for_the_next():
    def interrupt(report):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        Sim(valve(reads=interrupt)).publish("d/state", "ON")
    open_and_close()


def test_a_message_may_exceed_the_buffer_of_a_pipe():
    sim = Sim(valve(reads=len, rest=0))
    sim.publish("d/state", "x" * 200_000)
    assert sim.state("d-1")["reported"] == 200_000


@pytest.mark.parametrize("payload", ["text", "1", b"\xff", 22.0, {"z": 1.0, "a": [2**60, "<é>"]}])
def test_a_payload_keeps_its_form(payload):
    assert repr(commands(Sim(valve(payload=lambda value, seconds: payload)))) == repr([payload])


def test_a_failed_payload_is_shown_and_the_device_returns_to_rest(capsys):
    sim = Sim(valve(payload=lambda value, seconds: {"OFF": "off"}[value]))
    sim.send("d", "d-1", "hold", {**HOLD, "duration": "1s"})
    sim.advance("1s")
    assert commands(sim) == ["off", "off"]
    assert "d-1: cannot command a device" in (shown := capsys.readouterr().err)
    assert "KeyError: 'ON'" in shown


@pytest.mark.parametrize(
    ("reads", "problem"), [(lambda report: 1 / 0, "ZeroDivisionError"), (str.encode, "a reported value must be")]
)
def test_a_failed_reads_makes_the_report_a_dead_letter(reads, problem):
    sim = Sim(valve(reads=reads))
    sim.publish("d/state", "ON")
    assert problem in sim.dead_letters[0].error


def test_a_dict_for_reads_is_checked_at_its_declaration():
    with pytest.raises(TypeError, match="a value of reads must be"):
        valve(reads={"ON": []})

    sim = Sim(valve(reads={None: "ON", ("a", "b"): "ON", 0: "OFF"}))
    sim.publish("d/state", "0")
    assert sim.state("d-1")["reported"] == "OFF"


def test_a_number_must_be_exact_in_every_language():
    with pytest.raises(TypeError, match=r"rest must be a number below 2\^53"):
        valve(rest=-(2**53))


def test_only_an_operator_can_lock():
    sim = Sim(valve())
    sim.publish("d/state", {"specversion": "1.0", "id": "1", "source": "cli", "type": "hold", "data": LOCK})
    assert "a lock needs admin access" in sim.dead_letters[0].error

    sim.send("d", "d-1", "hold", LOCK)
    assert [hold["holder"] for hold in sim.state("d-1")["holds"]] == ["an operator"]


@pytest.mark.parametrize("force", [False, True])
def test_a_cancellation_ends_the_queued_holds(force):
    sim = Sim(valve())
    sim.stop()
    sim.send("d", "d-1", "hold", HOLD)
    sim.cancel("d-1", force=force)
    sim.start()
    assert "ON" not in commands(sim)

    sim.send("d", "d-1", "hold", HOLD)
    assert commands(sim) == ["ON"]


@pytest.mark.parametrize("features", [[], ["cancel_unstarted"]])
def test_a_node_without_the_rules_keeps_the_input(features):
    error = step(valve(), "d", None, {"type": "hold", "data": LOCK}, unattended=True, features=features)["error"]
    assert error["code"] == "broken"
    assert "needs Postrider 0.7.0 or later" in error["message"]


def test_a_notice_keeps_the_name_that_releases_have_stored():
    stored = "postrider._devices.step:DeviceNotice"
    assert (_notes.lookup(stored), _notes.name(DeviceNotice)) == (DeviceNotice, stored)
