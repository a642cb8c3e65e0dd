"""Takes the steps of a Sim's devices in the command postrider device-rules, which has the node's rules.

A process keeps no run, so all Sims share it. A step has its process to itself, and a concurrent step starts another.
"""

import atexit
import contextlib
import glob
import os
import select
import shutil
import signal
import sys
from typing import Any

from .._base import debugger as _debugger, json as _json
from .._base.json import Object
from .._devices.agent import DeviceAgent
from .._host.program import Program

_GREETING = b'{"device_rules":1}\n'
_TIMEOUT = 60  # seconds

_NEEDS = "a Sim with devices needs the postrider binary"
_REMEDY = "install the pip package of this SDK's release, or put the directory of its binary first on the PATH"

_idle: list[_Process] = []


class DeviceRules:
    """The rules for one declaration."""

    def __init__(self, agent: DeviceAgent, program: Program) -> None:
        self._program, self._name, self._devices = program, agent.name, agent.describe()
        self._text = _json.dumps([self._name, self._devices])

    def step(self, request: Object) -> Any:
        """Answers one request of the agent protocol."""
        while (process := _take_idle()) is not None:
            with contextlib.suppress(_Ended):  # a step has no effects, so another process can repeat it
                return self._step_in(process, request)
        return self._step_in(_start(), request)

    def _step_in(self, process: _Process, request: Object) -> Any:
        try:
            reply = process.exchange({**request, "declaration": self._declare(process)})
            while "call" in reply:
                reply = process.exchange(self._call(request, reply["call"]))
        except BaseException:
            process.close()  # its next line would belong to this step
            raise
        _idle.append(process)

        for line in reply.pop("log", ()):
            print(f"{request.get('original_name', request['run'])}: {line}", file=sys.stderr)
        return reply

    def _declare(self, process: _Process) -> str:
        if self._text not in process.keys:
            key = str(len(process.keys))
            if error := process.exchange({"declare": key, "agent": self._name, "devices": self._devices}).get("error"):
                raise ValueError(f"the devices {self._name}: {error['message']}")
            process.keys[self._text] = key
        return process.keys[self._text]

    def _call(self, request: Object, input: Object) -> Any:
        """Runs a function of the app."""
        reply = _json.loads(self._program.step({**request, "state": None, "input": input}))
        _debugger.raise_if_quit(reply.get("error", {}).get("detail", ""))
        return reply


class _Ended(RuntimeError):
    pass


class _Process:
    """It exits when its stdin closes. Unlike subprocess.Popen, plain descriptors can be dropped in a forked child."""

    def __init__(self, binary: str) -> None:
        self.keys: dict[str, str] = {}  # by the text of a declaration
        self._binary = binary

        stdin, self._requests = os.pipe()
        self._replies, stdout = os.pipe()
        pipes = [(os.POSIX_SPAWN_DUP2, stdin, 0), (os.POSIX_SPAWN_DUP2, stdout, 1)]
        try:  # in its own process group, which Ctrl-C at a debugger's prompt does not reach
            self._pid = os.posix_spawn(binary, [binary, "device-rules"], os.environ, file_actions=pipes, setpgroup=0)
        except OSError as error:
            self.close_pipes()
            raise RuntimeError(f"{_NEEDS}, but cannot start {binary}: {error.strerror}; {_REMEDY}") from None
        finally:
            os.close(stdin)
            os.close(stdout)
        os.set_blocking(self._requests, False)

    def exchange(self, message: Object) -> Any:
        unsent = _json.to_bytes(message) + b"\n"
        with contextlib.suppress(BrokenPipeError):  # read_line reports it
            while unsent:
                self._wait(self._requests, select.POLLOUT)
                unsent = unsent[os.write(self._requests, unsent) :]
        return _json.loads(self.read_line().decode())

    def read_line(self) -> bytes:
        """The process writes one line and then waits, so no read takes a part of the next."""
        line = b""
        while not line.endswith(b"\n"):
            self._wait(self._replies, select.POLLIN)
            part = os.read(self._replies, 1 << 16)
            if not part:
                raise _Ended(f"{self._binary} device-rules has ended unexpectedly")
            line += part
        return line

    def close(self) -> None:
        self.close_pipes()
        with contextlib.suppress(ChildProcessError):  # the test has waited for all its children
            if os.waitpid(self._pid, os.WNOHANG) == (0, 0):
                os.kill(self._pid, signal.SIGKILL)
                os.waitpid(self._pid, 0)

    def close_pipes(self) -> None:
        os.close(self._requests)
        os.close(self._replies)

    def _wait(self, pipe: int, event: int) -> None:
        poll = select.poll()
        poll.register(pipe, event)
        if not poll.poll(_TIMEOUT * 1000):
            raise RuntimeError(f"{self._binary} device-rules has not answered for {_TIMEOUT} seconds")


def _start() -> _Process:
    binary = _find_binary()
    process, greeting = _Process(binary), None
    try:
        with contextlib.suppress(_Ended):
            greeting = process.read_line()
    finally:
        if greeting != _GREETING:
            process.close()

    if greeting != _GREETING:
        raise RuntimeError(f"{_NEEDS} of the SDK's release, but {binary} is older or newer; {_REMEDY}")
    return process


def _find_binary() -> str:
    """Prefers the binary that pip has installed with this SDK, because its environment may not be activated."""
    root = os.path.abspath(os.path.join(__file__, "../../.."))
    directories = os.get_exec_path()
    if glob.glob("postrider-*.dist-info", root_dir=root):
        # The first is that of pip's --target. Otherwise, root is PREFIX/lib/python3.N/site-packages.
        directories = [os.path.join(root, "bin"), os.path.normpath(os.path.join(root, "../../../bin")), *directories]

    binary = shutil.which("postrider", path=os.pathsep.join(directories))
    if binary is None:
        raise RuntimeError(f"{_NEEDS}, which is neither in the SDK's pip package nor on the PATH; {_REMEDY}")
    return binary


def _take_idle() -> _Process | None:
    with contextlib.suppress(IndexError):
        return _idle.pop()
    return None


def _close_idle() -> None:
    while (process := _take_idle()) is not None:
        process.close()


def _leave_to_parent() -> None:
    while (process := _take_idle()) is not None:
        process.close_pipes()


atexit.register(_close_idle)
os.register_at_fork(after_in_child=_leave_to_parent)
