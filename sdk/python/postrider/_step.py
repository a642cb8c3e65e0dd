"""One step of a workflow: replay the journal, apply the input, and return only the new effects."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import inspect
import sys
import threading
from collections.abc import Coroutine, Iterator
from typing import Any, Callable

from . import _effects, _errors, _json, _tool, _types
from ._effects import Reply
from ._errors import Cancelled, Failure, Refused, Stuck, Timeout
from ._execution import TIMER, Execution
from ._journal import Journal
from ._json import Object
from ._scheduler import Restart
from ._subscription import Subscription
from ._tool import Tools
from ._workflow import Workflow

WARN_ENTRIES = 500
MAX_ENTRIES = 5000
MAX_UNREAD = 1000

_HEARTBEAT_SECONDS = 0.25


class RunFailed(Exception):
    """A function in ctx.run has raised its cause. Unlike the workflow's own code, it may succeed in a retry."""


class WorkflowAgent:
    kind = "workflow"
    unattended = None
    pure = False

    def __init__(self, function: Callable[..., Coroutine[Any, Any, Any]], name: str, tools: Tools) -> None:
        self.function, self.name, self.tools = function, name, tools
        if not inspect.iscoroutinefunction(function) or len(inspect.signature(function).parameters) not in (1, 2):
            raise TypeError(f"the workflow {name} must be an async function that takes (ctx) or (ctx, data)")

    @functools.cached_property
    def data(self) -> _types.Field | None:
        fields = list(_types.parameters(self.function).values())
        return fields[1] if len(fields) == 2 else None

    def check(self) -> None:
        if self.data is not None:
            _types.schema(self.data.hint, {})

    def rules(self, kind: str) -> list[tuple[str, str]]:
        return []

    def subscriptions(self) -> list[Subscription]:
        return []

    def arguments(self, data: Any) -> list[Any]:
        if self.data is None or (data is None and not self.data.required):
            return []
        return [_types.decode(self.data.hint, data, "data")]

    def step(self, request: Object, heartbeat: Callable[[], None]) -> Object:
        if request.get("replay") == "step":
            raise Stuck(f"{self.name} is now a workflow, but the run was recorded by another kind of agent")

        step = _Step(self, request, heartbeat)
        try:
            with _muted():
                step.replay()
            return {} if request.get("replay") else step.take()
        finally:
            with _muted():
                step.close()


class _Step:
    def __init__(self, agent: WorkflowAgent, request: Object, heartbeat: Callable[[], None]) -> None:
        self.agent, self.request, self.heartbeat = agent, request, heartbeat
        self.journal = Journal(request["state"])
        self.reply = Reply()
        self.execution = Execution(self.journal, self.reply)
        self.context = Workflow(request, self.execution, agent.tools)

        self.started = False
        self.asker: Object | None = None
        self.outcome: Object | None = None  # how the run has ended
        self.restart: Restart | None = None

    def replay(self) -> None:
        self.reply.enabled = False
        for entry in self.journal.entries:
            self._apply(entry, live=False)
            if self.journal.expected is not None:
                raise self.journal.mismatch(self.execution.scheduler.waiting_at() or self.agent.name, "waits")

    def take(self) -> Object:
        if self.outcome is not None:
            raise Refused("the workflow has ended; rewind the run, or start another")

        self.reply.enabled = True
        entry = self._read_input()
        if entry is not None:
            # A new branch gives the step another ID, so an operation's ID is not reused after a rewind.
            tag = hashlib.sha256(_json.utf8(self.request["id"])).hexdigest()[:10]
            entry = {"step": self.request["step"], "tag": tag, "now": self.request["now"], **entry}
            self._apply(entry, live=True)
            self._check_limits(entry)

        # A step with an input could become a dead letter if the function fails, and effects should not wait for it.
        if self.request["input"] is None and not self.reply.fields:
            self._execute_run()
        return {**self.reply.fields, **self._conclude(), "cancellable": True}

    def close(self) -> None:
        self.reply.enabled = self.execution.in_run = False
        self.execution.scheduler.close()

    def _read_input(self) -> Object | None:
        """Returns the entry for the step's input, or None if the workflow does not need the input."""
        input, open = self.request["input"], self.execution.open
        if input is None:
            entry, self.journal.next = self.journal.next, None
            resumed = self.execution.find("resume")
            return entry if resumed is None else {"kind": "result", "op": resumed, "status": "ok", "data": None}

        type, data = input["type"], input["data"]
        if self.request.get("cancelled"):
            self.asker = self.asker or (self.journal.next or {}).get("asker")
            self.journal.next = None
            return {"kind": "cancel", "reason": data["reason"]}
        if type == TIMER:  # one that the workflow no longer waits for has lost a race with its cancellation
            return {"kind": "timer", "op": data} if isinstance(data, str) and data in open else None

        if type == "postrider.call.result":
            entry = _result(data["id"], data["status"], data.get("structured", data["result"]), data["error"])
        elif input.get("reply_to"):
            text = data.get("error", "") if isinstance(data, dict) else data
            status = "error" if type == _effects.FAILED_ANSWER else "ok"
            entry = _result(input["reply_to"].removeprefix(_effects.ASK_PREFIX), status, data, str(text))
        elif type != "start":
            return {"kind": "input", "type": type, "data": data}
        elif self.started:
            raise Refused("the workflow has already started in this run; use another run name")
        else:
            return _start(data, _effects.asker(input))

        if entry["op"] in open:
            return entry
        self.execution.warn("workflow.late_result", {"type": type, "id": entry["op"]})
        return None

    def _apply(self, entry: Object, live: bool) -> None:
        self.journal.begin(entry, live)
        if entry["kind"] == "start":
            self._start(entry)
        elif entry["kind"] == "cancel" and not self.started:
            self.execution.apply(entry)
            self._fail(Cancelled(self.execution.stopped))
        else:
            self.execution.apply(entry)
        self.execution.scheduler.run()

    def _start(self, entry: Object) -> None:
        try:
            arguments = self.agent.arguments(entry["data"])
        except _types.Invalid as error:
            if self.journal.live and self.request["input"] is not None:
                raise Refused(f"invalid input: {error}") from None
            code = self.agent.function.__code__
            where = f"{code.co_filename.rpartition('/')[2]}:{code.co_firstlineno}"
            raise self.journal.mismatch(where, f"refuses its start data ({error})") from None

        for argument in arguments:
            _json.pin_defaults(entry["data"], argument)
        self.started, self.asker = True, entry.get("asker")
        self.execution.scheduler.spawn(self._main(arguments))

    async def _main(self, arguments: list[Any]) -> None:
        execution = self.execution
        coroutine: Any = self.agent.function(self.context, *arguments)
        frame = coroutine.cr_frame
        try:
            result = _encode_result(await coroutine, _errors.location(frame))
            if execution.scheduler.cancelled is not None:
                raise execution.scheduler.cancelled
            execution.record("return", _errors.location(frame))
            await self._finish_branches()
        except Restart as restart:
            execution.record("restart", _errors.location(frame))
            await execution.drain()
            if execution.stopped is not None:
                await self._compensate(Cancelled(execution.stopped))
            else:
                await self._finish_branches()
                self.restart = restart
        except (Failure, Cancelled) as error:
            execution.record("fail", _errors.location(frame))
            await self._compensate(error)
        else:
            self.reply.answer(self.asker, _effects.ANSWER, result)
            self._end("workflow.done", result, {"result": result})

    async def _finish_branches(self) -> None:
        await self.execution.drain()
        self.execution.stop("the workflow has ended")
        await self.execution.drain()

    async def _compensate(self, error: BaseException) -> None:
        execution = self.execution
        execution.stop("the workflow has failed")
        await execution.drain()

        execution.compensating = True
        for name, perform in reversed(self.context._compensations):
            while (call := perform()) is not None and not await _succeeds(call):
                await execution.start("resume", name, compensation=True)[1]
        self._fail(error)

    def _fail(self, error: BaseException) -> None:
        cause = "cancelled" if isinstance(error, Cancelled) else "timeout" if isinstance(error, Timeout) else "failure"
        text = str(error) or type(error).__name__
        self.reply.answer(self.asker, _effects.FAILED_ANSWER, {"error": text})
        self._end("workflow.failed", {"cause": cause, "error": text}, {"error": text})

    def _end(self, event: str, data: Any, outcome: Object) -> None:
        if self.execution.unread:
            self.execution.warn("workflow.unread", self.execution.count_unread())
        self.reply.emit(event, data)
        self.outcome = outcome

    def _check_limits(self, entry: Object) -> None:
        execution, length = self.execution, len(self.journal.entries)
        if execution.stopped is not None:
            return

        if execution.unread and execution.unread[-1] is entry:
            if len(execution.unread) > MAX_UNREAD:
                raise Refused(
                    f"the workflow has {MAX_UNREAD} unread inputs, and waits for {', '.join(self._waiting())}"
                )
            if not self.started:
                print(
                    f'the input "{entry["type"]}" is kept until the input "start" begins the workflow', file=sys.stderr
                )

        if length > MAX_ENTRIES:
            where = execution.scheduler.waiting_at()
            raise Stuck(f"the journal has {MAX_ENTRIES} entries; the loop around {where} needs ctx.restart, or an end")
        if length == WARN_ENTRIES:
            execution.warn("workflow.long_journal", {"entries": length, "limit": MAX_ENTRIES})

    def _execute_run(self) -> None:
        """Executes the oldest open ctx.run. The workflow sees the result in the next step, after it is committed."""
        id = self.execution.find("run")
        function = None if id is None else self.execution.open[id].function
        if id is None or function is None:
            return

        self.execution.in_run, self.reply.enabled = True, False
        try:
            with _heartbeats(self.heartbeat):
                value = _tool.finish(function())
        except Failure as failure:
            self.journal.next = _result(id, "error", None, str(failure) or type(failure).__name__)
        except Exception as error:
            raise RunFailed from error
        else:
            self.journal.next = _result(id, "ok", _json.encode(value), "")

    def _waiting(self) -> list[str]:
        return [str(waiting) for waiting in self.execution.open.values()] if self.started else ["start"]

    def _conclude(self) -> Object:
        """Returns the reply's state and next."""
        journal, execution = self.journal, self.execution
        if self.outcome is not None:
            state = journal.state(outcome=self.outcome, unread=execution.count_unread())
            return {"state": state, "next": "done" if "result" in self.outcome else "fail"}

        if self.restart is not None:
            journal.entries = [{key: value for key, value in e.items() if key != "ops"} for e in execution.unread]
            journal.changes, journal.next = [], _start(self.restart.data, self.asker)
            return {"state": journal.state(waiting=["restart"], unread=execution.count_unread()), "next": "continue"}

        fields = {"state": journal.state(waiting=self._waiting(), unread=execution.count_unread()), "next": "wait"}
        if (failed := execution.find("resume")) is not None:
            fields["pause"] = f"the compensation {execution.open[failed].name} has failed; resume the run to retry it"
        if failed is not None or execution.find("run") is not None:
            fields["next"] = "continue"
        return fields


def _encode_result(value: Any, where: str | None) -> Any:
    try:
        return _json.encode(value)
    except (TypeError, ValueError) as error:
        raise Stuck(f"{where}: the workflow's result is invalid: {error}") from None


def _start(data: Any, asker: Object | None) -> Object:
    return {"kind": "start", "data": data, **({"asker": asker} if asker else {})}


def _result(id: str, status: str, data: Any, error: str) -> Object:
    return {"kind": "result", "op": id, "status": status, **({"data": data} if status == "ok" else {"error": error})}


async def _succeeds(operation: Any) -> bool:
    try:
        await operation
    except (Failure, Cancelled):
        return False
    return True


class _MutedStream:
    """Discards output until it is unmuted. A logger that is set up meanwhile keeps this stream."""

    def __init__(self, stream: Any) -> None:
        self._stream, self.muted = stream, True

    def write(self, text: str) -> int:
        return len(text) if self.muted else int(self._stream.write(text))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextlib.contextmanager
def _muted() -> Iterator[None]:
    """Keeps code that is replayed from printing and logging again."""
    streams = sys.stdout, sys.stderr
    sys.stdout, sys.stderr = muted = _MutedStream(sys.stdout), _MutedStream(sys.stderr)
    logging = sys.modules.get("logging")
    if logging is not None:
        level = logging.root.manager.disable
        logging.disable(logging.CRITICAL)

    try:
        yield
    finally:
        sys.stdout, sys.stderr = streams
        for stream in muted:
            stream.muted = False
        if logging is not None:
            logging.disable(level)


@contextlib.contextmanager
def _heartbeats(heartbeat: Callable[[], None]) -> Iterator[None]:
    finished = threading.Event()

    def beat() -> None:
        while not finished.wait(_HEARTBEAT_SECONDS):
            heartbeat()

    thread = threading.Thread(target=beat)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
