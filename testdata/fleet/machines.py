"""Debian machines on one private network, each in its own network and mount namespace.

A machine sees the host's files through overlays, so it can add users and edit /etc without changing the host. It has
no systemd. Service runs the commands of a unit instead, without the unit's sandbox.
"""

import re
import shlex
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

TIMEOUT = 120  # seconds
PATH = "/usr/local/bin:/usr/sbin:/usr/bin"
INTERNET = "192.0.2.1"  # the address of the test's own process

# Debian's Python is too old for the SDK, so a machine gets that of the test. It must be relocatable, as those of uv and
# conda-forge are.
BOOT = """
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/python
mount --bind "$1" /run/python
for dir in etc home opt root usr var; do
    mkdir -p "$0/$dir/upper" "$0/$dir/work"
    mount -t overlay -o "lowerdir=/$dir,upperdir=$0/$dir/upper,workdir=$0/$dir/work" overlay "/$dir"
done
ln -sf /run/python/bin/python3 /usr/local/bin/python3
mount -t tmpfs -o mode=700 tmpfs /root
mount -t tmpfs tmpfs /tmp
echo booted
exec cat
"""

# Machine.run performs the recorded commands when its script has ended.
SYSTEMCTL = '#!/bin/sh\necho "$@" >>/run/systemctl\n'


def eventually[T](condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not become true"
        time.sleep(0.2)
    return result


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True, timeout=TIMEOUT)


def create_network() -> None:
    ip("link set lo up")
    ip("link add internet up type bridge")
    ip(f"address add {INTERNET}/24 dev internet")


class Machine:
    def __init__(self, name: str, address: str, directory: Path) -> None:
        self.name, self.address, self.dir = name, address, directory / name
        self.services: dict[str, Service] = {}
        self.dir.mkdir()

        command = ["unshare", "--mount", "--net", "--uts", "sh", "-ec", BOOT, str(self.dir), sys.base_prefix]
        self.init = subprocess.Popen(command, cwd="/", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.init.stdout and self.init.stdout.readline() == b"booted\n"

        ip(f"link add {name} up master internet type veth peer name eth0 netns {self.init.pid}")
        self.run(f"hostname {name}; ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0")
        self.write("/usr/local/bin/systemctl", SYSTEMCTL, mode=0o755)
        self.run("rm -f /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key")

    def close(self) -> None:
        for service in self.services.values():
            service.stop()
        self.init.communicate(timeout=TIMEOUT)

    def plug(self, connected: bool) -> None:
        """Connects or cuts the link. Neither end of a connection is told."""
        ip(f"link set {self.name} {'master internet' if connected else 'nomaster'}")

    # Files

    def path(self, file: str) -> Path:
        return Path(f"/proc/{self.init.pid}/root{file}")

    def read(self, file: str) -> str:
        return self.path(file).read_text()

    def write(self, file: str, text: str, mode: int = 0o644) -> None:
        self.path(file).parent.mkdir(parents=True, exist_ok=True)
        self.path(file).write_text(text)
        self.path(file).chmod(mode)

    def append(self, file: str, text: str) -> None:
        with self.path(file).open("a") as f:
            f.write(text)

    # Commands

    def command(self, *words: str) -> list[str]:
        enter = ["nsenter", f"--target={self.init.pid}", "--mount", "--net", "--uts"]
        return [*enter, "env", "-i", f"PATH={PATH}", "HOME=/root", "LANG=C.UTF-8", *words]

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self.command("bash", "-eo", "pipefail", "-c", f"cd; {script}"),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )

    def run(self, script: str) -> str:
        """Runs a script as root, and returns its output. Every command must succeed."""
        result = self.attempt(script)
        assert result.returncode == 0, f"{self.name}: {script}\n{result.stdout}{result.stderr}"

        requests = self.path("/run/systemctl")
        if requests.exists():
            lines = requests.read_text().splitlines()
            requests.unlink()
            for line in lines:
                self.systemctl(line)
        return result.stdout

    def listeners(self) -> set[str]:
        return {line.split()[3] for line in self.run("ss -Htln").splitlines()}

    def systemctl(self, arguments: str) -> None:
        verb, *units = arguments.replace("enable --now", "restart").split()
        for unit in units:
            service = self.services.setdefault(unit, Service(self, unit))
            {"restart": service.restart, "reload": service.reload, "stop": service.stop}[verb]()


class Service:
    """Follows a unit's user, capabilities, environment, directories, Exec lines, Restart=always and RestartSec."""

    def __init__(self, machine: Machine, name: str) -> None:
        self.machine, self.name = machine, name
        self.log_file = machine.dir / f"{name}.log"
        self.stopping = threading.Event()
        self.supervisor: threading.Thread | None = None

    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def settings(self, key: str) -> list[str]:
        files = [self.machine.path(f"/{root}/systemd/system/{self.name}.service") for root in ("etc", "usr/lib")]
        unit = next(file for file in files if file.exists()).read_text().replace("\\\n", " ")
        return re.findall(rf"(?m)^{key}=(.*)", unit)

    def script(self, command: str) -> str:
        user = (self.settings("User") or ["root"])[0]
        directories = [f"/run/{name}" for name in self.settings("RuntimeDirectory")]
        directories += [f"/var/lib/{name}" for name in self.settings("StateDirectory")]
        files = [file.lstrip("-") for file in self.settings("EnvironmentFile")]

        lines = [f"install -d -o {user} {directory}" for directory in directories]
        lines += ["set -a", f"HOME=~{user}", *self.settings("Environment")]
        lines += [f". {shlex.quote(file)}" for file in files if self.machine.path(file).exists()]
        lines += [f"cd {(self.settings('WorkingDirectory') or ['/'])[0]}"]

        privileges = f"--reuid {user} --regid {user} --init-groups"
        for capability in self.settings("AmbientCapabilities"):
            if name := capability.removeprefix("CAP_").lower():
                privileges += f" --inh-caps +{name} --ambient-caps +{name}"
        return "\n".join([*lines, f"exec setpriv {privileges} {command}"])

    def restart(self) -> None:
        self.stop()
        for command in self.settings("ExecStartPre"):
            self.machine.run(self.script(command))

        self.stopping.clear()
        self.spawn()
        self.supervisor = threading.Thread(target=self.supervise)
        self.supervisor.start()

    def spawn(self) -> None:
        command = self.machine.command("bash", "-ec", self.script(self.settings("ExecStart")[0]))
        with self.log_file.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def supervise(self) -> None:
        while not self.stopping.wait(0.1):
            restarts = self.process.poll() is not None and self.settings("Restart") == ["always"]
            if restarts and not self.stopping.wait(float(self.settings("RestartSec")[0])):
                self.spawn()

    def reload(self) -> None:
        for command in self.settings("ExecReload"):
            self.machine.run(self.script(command.replace("$MAINPID", str(self.process.pid))))

    def stop(self, kill: bool = False) -> None:
        if self.supervisor:
            self.stopping.set()
            self.supervisor.join()
            self.supervisor = None
            (self.process.kill if kill else self.process.terminate)()
            self.process.wait(TIMEOUT)
