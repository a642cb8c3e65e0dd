"""One run of a framework's agent in a workflow: a model request is a ctx.run, and a tool is a call."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
import re
import sys
from collections.abc import Awaitable
from typing import Any, Callable, NoReturn, cast

from . import _errors, _guard, _step
from ._errors import Cancelled, Failure, Uncertain
from ._frameworktools import RETRY, FrameworkTool, Options, without_reserved
from ._json import Object
from ._scheduler import Operation, settled
from ._tool import Tool
from ._workflow import current

_RETRIES = 300  # about a day
_JOURNAL_SHARE = 0.9  # beyond this, nothing is retried, because a full journal would pause the run for good
_REQUEST_SECONDS = 14 * 60  # the node ends a step after 15 minutes
_NO_REPLY = re.compile("(API|Model)(Connection|Timeout|EmptyResponse|InvalidResponse)Error|ModelRequestTimeout")

_enclosing: contextvars.ContextVar[AgentRun | None] = contextvars.ContextVar("postrider.agent_run", default=None)


class _Stopped(Exception):
    """Unwinds the framework in place of the error that has stopped the run."""


class AgentRun:
    """The frameworks show a tool's error to the model, which calls the tool again. So once a run has stopped, it makes
    no request and no call, whatever the framework has caught. An agent within an agent stops the outer one too.
    """

    def __init__(self, options: Options | None) -> None:
        if (ctx := current()) is None:
            raise RuntimeError("a durable agent runs only in a workflow; if a tool runs it, name that tool in replayed")

        outer = _enclosing.get()
        self.ctx = ctx
        self.options: Options = options or (outer.options if outer else Options())
        self._root: AgentRun = outer._root if outer else self
        self._error: BaseException | None = None
        self._calls: list[Operation[Any]] = []
        self._task, self._outer = asyncio.current_task(), outer

    async def complete(self, start: Callable[[], Awaitable[Any]], is_final: Callable[[Exception], bool]) -> Any:
        """Runs the framework. is_final selects its errors that recorded replies cause, so that no fix would help."""

        async def run() -> Any:
            _enclosing.set(self)
            _guard.strict.set(True)
            try:
                return await start()
            except Exception as error:
                if is_final(error) and not isinstance(error, Failure):
                    vars(error)["code"] = type(error).__name__
                    error.__class__ = _failure_class(cast(Any, type(error)))
                self._root._error = self._root._error or error

        try:
            result = await asyncio.create_task(run())  # the branches of ctx.gather share their context variables
        except asyncio.CancelledError:
            await self._finish_calls()
            if self._error is None:  # a timeout must not hide an uncertain call
                raise
        await self._finish_calls()

        if isinstance(self._error, Cancelled):
            raise self.ctx._execution.scheduler.show(self._error)
        if self._error is not None:
            raise self._error
        self._check()
        return result

    def stop(self, error: BaseException) -> NoReturn:
        if self._root._error is None or isinstance(error, Uncertain):
            self._root._error = error
        raise _Stopped

    async def record(self, name: str, function: Callable[[], Any], dump: Callable[[Any], Any] = lambda x: x) -> Any:
        """Executes a function that may ask a server, and waits with timers while that server is unavailable."""

        async def attempt() -> Any:
            try:
                return dump(await _within(self._time_left(), resolved(function())))
            except Failure as verdict:
                verdict.retry = False
                raise
            except Exception as error:
                if (failure := _request_failure(name, error)) is None:
                    raise
                if len(self.ctx._execution.journal.entries) > _JOURNAL_SHARE * _step.MAX_ENTRIES:
                    failure.retry = False
                raise failure from None

        attempt.__name__ = name
        try:
            return await self.guard(lambda: self.ctx.run(attempt, retry=_RETRIES))
        except Failure as failure:
            self.stop(failure)

    async def call(self, tool: Tool, arguments: Object, context: Any, retry: int = 0) -> Any:
        """Performs a tool. It raises Failure only if the tool has not acted."""
        arguments = without_reserved(arguments)
        if isinstance(tool, FrameworkTool):
            arguments.update(tool.pack_context(context), **({RETRY: retry} if retry else {}))

        timeout = self.options.approval_timeout if tool.approve else None
        self._check()
        self._root._calls.append(call := self.ctx.call(tool.name, arguments, timeout=timeout))
        result = await self.guard(lambda: call)
        return tool.unpack_result(result, context) if isinstance(tool, FrameworkTool) else result

    async def guard(self, start: Callable[[], Awaitable[Any]]) -> Any:
        self._check()
        try:
            return await start()
        except (Cancelled, Uncertain) as error:
            self.stop(error)

    def _time_left(self) -> float:
        """Returns how long a request may take. A timeout around the agent cannot fire until the request has ended."""
        own: float = cast(Any, self._task).loop.time_left(self._task)
        return min(own, self._outer._time_left() if self._outer else _REQUEST_SECONDS)

    async def _finish_calls(self) -> None:
        """Waits for started calls. The OpenAI Agents SDK leaves the tasks behind that it has cancelled."""
        while self._calls:
            await settled(call := self._calls.pop())
            if isinstance(call._error, Uncertain):
                self._error = call._error

    def _check(self) -> None:
        if self._root._error is not None:
            raise _Stopped


async def _within(seconds: float, request: Awaitable[Any]) -> Any:
    try:
        return await asyncio.wait_for(request, seconds)
    except asyncio.TimeoutError as error:
        raise TimeoutError(str(error) or f"no answer within {seconds:g} s") from None


async def resolved(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


@functools.cache
def _failure_class(kind: Any) -> Any:
    """Returns a class that matches both the framework's class and Failure in an except clause."""
    return type(kind.__name__, (kind, Failure), {"_stands_in": True, "__module__": kind.__module__})


def _request_failure(name: str, error: Exception) -> Failure | None:
    """Describes an error of a server or of the network. The server's words may quote the API key, so none is stored."""
    if members := getattr(error, "exceptions", None):  # of a model with fallbacks
        failures = [failure for member in members if (failure := _request_failure(name, member))]
        return max(failures, key=lambda failure: failure.retry, default=None)

    status = getattr(error, "status_code", None)
    if status is None and not _errors.is_transient(error) and not _NO_REPLY.fullmatch(type(error).__name__):
        return None

    retry = status not in range(400, 500) or status in (408, 409, 429)
    text = f"the {name.replace('_', ' ')} failed: {f'HTTP {status}' if status else 'no valid response'}"
    words = "check the API key" if status in (401, 403) else str(error)[:500]
    print(f"{text}:", re.sub(r"(?=[\w-]*\d)[\w-]{20,}", "...", words), file=sys.stderr)
    return Failure(text, code="model_unavailable" if retry else "model_refused", data={"status": status}, retry=retry)
