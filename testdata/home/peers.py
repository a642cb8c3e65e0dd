"""Starts and observes Mosquitto, zigbee2mqtt, Home Assistant and a node. Their logs are in the test's directory."""

import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TOOLS = ROOT / ".ci/home/venv/bin"
TIMEOUT = 120  # seconds


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition has not become true"
        time.sleep(0.1)


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Peers(ExitStack):
    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.dir = directory
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

        path = [Path(os.environ["TEST_BINARY"]).parent, Path(sys.executable).parent, os.environ["PATH"], "/usr/sbin"]
        self.env = {"PATH": ":".join(map(str, path)), "HOME": str(directory)}

    # Processes

    def start(self, name: str, *command: str | Path, ready: str = "") -> None:
        with (self.dir / f"{name}.log").open("a") as log:
            offset = len(self.log(name))
            process = subprocess.Popen(
                command, cwd=self.dir, env=self.env, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0
            )
        self.processes[name] = self.enter_context(process)
        self.callback(process.kill)

        eventually(lambda: ready in self.log(name)[offset:] or process.poll() is not None)
        assert process.poll() is None, self.log(name)

    def stop(self, name: str) -> None:
        self.processes[name].terminate()
        self.processes[name].wait(TIMEOUT)

    def run(self, *command: str, check: bool = True) -> str:
        return subprocess.run(
            command, cwd=self.dir, env=self.env, stdout=subprocess.PIPE, text=True, check=check, timeout=TIMEOUT
        ).stdout

    def log(self, name: str) -> str:
        return (self.dir / f"{name}.log").read_text(errors="replace")

    def lines(self, name: str, prefix: str) -> list[str]:
        complete = self.log(name).split("\n")[:-1]
        return [line.removeprefix(prefix) for line in complete if line.startswith(prefix)]

    # Mosquitto

    def start_broker(self) -> None:
        config = "listener 1883 127.0.0.1\nallow_anonymous true\nlog_type all\nuser root\n"  # the namespace's only user
        (self.dir / "mosquitto.conf").write_text(config)
        self.start("broker", "mosquitto", "-c", "mosquitto.conf", ready=" running")

        self.run("mosquitto_pub", "-h", "127.0.0.1", "-q", "1", "-r", "-t", "ready", "-m", "yes")
        self.start("messages", "mosquitto_sub", "-h", "127.0.0.1", "-t", "#", "-F", "%t: %p", ready="ready: yes")

    def publish(self, topic: str, payload: str) -> None:
        self.run("mosquitto_pub", "-h", "127.0.0.1", "-q", "1", "-t", topic, "-m", payload)

    def messages(self, topic: str) -> list[str]:
        return self.lines("messages", f"{topic}: ")

    def await_notice(self, text: str) -> None:
        eventually(lambda: text in self.messages("home/notify"))

    # zigbee2mqtt

    def start_zigbee(self) -> None:
        self.start("zigbee", "node", HERE / "run_z2m.mjs", "zigbee", ready="READY")

    def act(self, device: str, *action: object) -> None:
        stdin, done = self.processes["zigbee"].stdin, self.lines("zigbee", "DONE")
        assert stdin
        stdin.write(json.dumps([device, *action]).encode() + b"\n")
        eventually(lambda: self.lines("zigbee", "DONE") != done)

    def await_report(self, device: str, field: str) -> Any:
        """Returns the device's last report that has the field."""

        def matching() -> list[Any]:
            reports = map(json.loads, self.messages(f"zigbee2mqtt/{device}"))
            return [report for report in reports if report.get(field) is not None]

        eventually(matching)
        return matching()[-1]

    def frames(self, device: str) -> list[str]:
        return self.lines("zigbee", f"RADIO {device}: ")

    def await_frame(self, device: str, command: str) -> None:
        eventually(lambda: self.frames(device)[-1:] == [command])

    # Home Assistant

    def start_hass(self, configuration: str = "") -> None:
        (self.dir / "hass").mkdir()
        (self.dir / "hass/configuration.yaml").write_text(configuration)
        self.start("hass", TOOLS / "python", HERE / "run_hass.py", "hass")
        eventually(lambda: "online" in self.messages("homeassistant/status") and listens(8123))

    def token(self) -> str:
        return (self.dir / "hass/token").read_text()

    def api(self, path: str, **data: str) -> Any:
        body, headers = json.dumps(data).encode() if data else None, {"Authorization": f"Bearer {self.token()}"}
        request = Request(f"http://127.0.0.1:8123/api/{path}", body, headers)
        with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return json.load(response)

    def await_entity(self, entity: str, state: str) -> None:
        eventually(lambda: any((e["entity_id"], e["state"]) == (entity, state) for e in self.api("states")))

    # The node

    def start_node(self, command: str) -> None:
        self.start("node", "sh", "-c", f"exec {command}", ready="subscribed to inputs")

    def state(self, run: str) -> dict[str, Any]:
        shown = self.run("postrider", "runs", "show", run, "-o", "json", check=False)
        return json.loads(shown or "{}").get("state") or {}

    def await_state(self, run: str, **fields: object) -> None:
        eventually(lambda: fields.items() <= self.state(run).items())

    def await_confirmed(self, run: str, value: object) -> None:
        self.await_state(run, wanted=value, reported=value, awaiting=False)

    def hold(self, agent: str, device: str, value: object, duration: str) -> None:
        data = json.dumps({"value": value, "duration": duration})
        self.run("postrider", "send", agent, f"{agent}-{device}", "--type", "hold", "--data", data)

    def dead_letters(self) -> list[str]:
        return self.run("postrider", "inbox", "ls", "--state", "dead", "-o", "jsonl").splitlines()
