"""The context of a workflow."""

from __future__ import annotations

import copy
import functools
from collections.abc import Awaitable, Coroutine
from datetime import datetime
from typing import Any, Callable, NamedTuple, NoReturn, TypeVar, cast, overload

from . import _effects, _json, _time, _types
from ._effects import Effects
from ._errors import Cancelled, Failure, Timeout
from ._execution import Execution, FinalFailure, settled
from ._json import Object
from ._scheduler import FOREIGN_AWAIT, Operation, Restart
from ._time import Duration
from ._tool import Request, Tools

F = TypeVar("F", bound=Callable[..., Any])
T = TypeVar("T")
U = TypeVar("U")
V = TypeVar("V")

_MAX_BACKOFF = 300


class Compensation(NamedTuple):
    name: str
    perform: Callable[[], Operation[Any] | None]  # None for a command or a message, which has no outcome


class _Deferred(Effects):
    """Checks and copies the arguments of send or publish now, and keeps the effect for later."""

    def __init__(self) -> None:
        pass

    def _act(self, field: str, item: Object, action: str | None = None, arguments: Any = None) -> None:
        self.field, self.item, self.operation = field, item, f"{action} {_json.checksum(arguments)}"


def _halts_on_misuse(method: F) -> F:
    """Makes wrong arguments pause the run even if the workflow catches the error, which only a new step may raise."""

    @functools.wraps(method)
    def checked(self: Workflow, /, *args: Any, **kwargs: Any) -> Any:
        try:
            return method(self, *args, **kwargs)
        except Exception as error:
            scheduler = self._execution.scheduler
            if scheduler.halted:
                return Operation(scheduler)  # never finishes, so that a loop cannot spin
            scheduler.halt(error)
            raise

    return cast(F, checked)


class Workflow(Effects):
    """What a workflow can do. Each step runs the function again from its start, and replays the recorded results.

    So the function must do the same each time. Get times from now, and everything else that varies from call or run.
    """

    def __init__(self, request: Object, execution: Execution, tools: Tools) -> None:
        super().__init__(request, execution.reply)
        self._execution, self._tools = execution, tools
        self._compensations: list[Compensation] = []
        self._changes: dict[str, bool] = {}

    @property
    def now(self) -> datetime:
        """The time of the step that has brought the workflow to this line, in UTC."""
        return _time.parse(self._execution.journal.entry["now"])

    @overload
    def call(self, tool: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **kwargs: Any) -> Operation[T]: ...
    @overload
    def call(self, tool: Callable[..., T], /, *args: Any, **kwargs: Any) -> Operation[T]: ...
    @overload
    def call(self, tool: str, /, *args: Any, **kwargs: Any) -> Operation[Any]: ...
    @_halts_on_misuse
    def call(
        self,
        tool: Callable[..., Any] | str,
        /,
        *args: Any,
        timeout: Duration | None = None,
        retry: int = 0,
        backoff: Duration = "1s",
        **kwargs: Any,
    ) -> Operation[Any]:
        """Performs a tool at most once. tool is a function of the app, or the name of any tool of the node.

        The call raises Timeout if it has not started within timeout. A started call is always waited for. After the
        tool's Failure, it is repeated up to retry times; the delay starts at backoff, and doubles up to 5 minutes.
        """
        request = self._tools.request(tool, args, kwargs, timeout=timeout, retry=retry, backoff=backoff != "1s")
        attempt = self._attempt(request, timeout, compensation=False)
        return self._with_retries(f"call {request.name}", attempt, retry, backoff, compensation=False)

    @_halts_on_misuse
    def undo(
        self, tool: Callable[..., Any] | str, /, *args: Any, retry: int = 0, backoff: Duration = "1s", **kwargs: Any
    ) -> None:
        """Registers a call that is performed if the workflow fails, times out or is cancelled, latest first.

        In place of a tool, it also takes ctx.send or ctx.publish, followed by their arguments.
        """
        if tool in (self.send, self.publish):
            if retry or backoff != "1s":
                raise TypeError("retry and backoff apply only to a tool")
            effect = _Deferred()
            getattr(effect, cast(Any, tool).__name__)(*args, **kwargs)
            return self._undo_effect(effect)
        if not isinstance(tool, str) and not self._tools.has(tool):
            raise TypeError("ctx.undo takes a tool, ctx.send or ctx.publish, followed by its arguments")

        request = self._tools.request(tool, args, kwargs, retry=retry, backoff=backoff != "1s")
        attempt = self._attempt(request, None, compensation=True)
        perform = functools.partial(self._with_retries, f"undo {request.name}", attempt, retry, backoff, True)
        self._compensations.append(Compensation(request.name, perform))

    @overload
    def run(self, function: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **kwargs: Any) -> Operation[T]: ...
    @overload
    def run(self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> Operation[T]: ...
    @_halts_on_misuse
    def run(
        self, function: Callable[..., Any], /, *args: Any, retry: int = 0, backoff: Duration = "1s", **kwargs: Any
    ) -> Operation[Any]:
        """Executes a function that is harmless to repeat, such as a read or a model request, and records its result.

        It may run again after a crash, but never in a replay. The arguments are compared in a replay, but not stored.
        """
        if not callable(function):
            raise TypeError("ctx.run needs a function, not its result: write ctx.run(f, x) or ctx.run(lambda: f(x))")
        name = getattr(function, "__name__", "")
        name = name if name.isidentifier() else ""
        detail = _json.checksum([args, kwargs]) if args or kwargs else ""
        execution = self._execution

        # The function gets copies, because a replay would not repeat what it does to them.
        bound = functools.partial(function, *copy.deepcopy(args), **copy.deepcopy(kwargs))
        hint = _result_hint(function)

        def attempt() -> Operation[Any]:
            return execution.start("run", name, detail, hint=hint, function=bound)[1]

        return self._with_retries(f"run {name}".rstrip(), attempt, retry, backoff, compensation=False)

    @_halts_on_misuse
    def sleep(self, until: Duration | datetime) -> Operation[None]:
        """Waits for a duration or until a time, across restarts."""
        return self._sleep(until, compensation=False)

    @overload
    def receive(
        self,
        type: str,
        cls: type[T],
        *,
        timeout: Duration | datetime | None = ...,
        match: Callable[[T], bool] | None = ...,
    ) -> Operation[T]: ...
    @overload
    def receive(
        self,
        type: str,
        cls: Any = ...,
        *,
        timeout: Duration | datetime | None = ...,
        match: Callable[[Any], bool] | None = ...,
    ) -> Operation[Any]: ...
    @_halts_on_misuse
    def receive(
        self,
        type: str,
        cls: Any = Any,
        *,
        timeout: Duration | datetime | None = None,
        match: Callable[[Any], bool] | None = None,
    ) -> Operation[Any]:
        """Returns the data of the oldest unread input of a type for which match is true, or waits for one."""
        execution = self._execution
        id, operation = execution.start("receive", _effects.name("type", type), _timed(timeout), hint=cls, match=match)
        if id is not None:
            execution.take_unread(id)
            if id in execution.open and timeout is not None:
                execution.set_timer(id, timeout)
        return operation

    @overload
    def ask(
        self, agent: str, run: str, type: str, data: Any = ..., *, timeout: Duration | None = ..., answer: type[T]
    ) -> Operation[T]: ...
    @overload
    def ask(
        self, agent: str, run: str, type: str, data: Any = ..., *, timeout: Duration | None = ..., answer: Any = ...
    ) -> Operation[Any]: ...
    @_halts_on_misuse
    def ask(
        self, agent: str, run: str, type: str, data: Any = None, *, timeout: Duration | None = None, answer: Any = Any
    ) -> Operation[Any]:
        """Sends an input as send does, and returns what its handler returns. With the type start, it runs a workflow."""
        question = _effects.command(agent, run, type, _json.encode(data))
        if timeout is not None:
            question["expires_in"] = _time.expiry(timeout)  # nobody would wait for the answer

        detail = f"{_json.checksum([run, data])} {_timed(timeout)}"
        id, operation = self._execution.start("ask", f"{agent} {type}", detail, hint=answer)
        if id is not None:
            self._reply.add("commands", {**question, "id": _effects.ASK_PREFIX + id})
            if timeout is not None:
                self._execution.set_timer(id, timeout)
        return operation

    @overload
    def gather(self, a: Awaitable[T], b: Awaitable[U], /) -> Operation[tuple[T, U]]: ...
    @overload
    def gather(self, a: Awaitable[T], b: Awaitable[U], c: Awaitable[V], /) -> Operation[tuple[T, U, V]]: ...
    @overload
    def gather(self, *branches: Awaitable[T]) -> Operation[tuple[T, ...]]: ...
    @_halts_on_misuse
    def gather(self, *branches: Awaitable[Any]) -> Operation[Any]:
        """Waits for all operations and coroutines. It then returns their results, or raises the first one's error."""
        operations = []
        for branch in branches:
            if isinstance(branch, Coroutine):
                branch = self._execution.scheduler.spawn(branch)
            if not isinstance(branch, Operation):
                advice = "write ctx.gather(*branches)" if isinstance(branch, (list, tuple)) else FOREIGN_AWAIT
                raise TypeError(f"ctx.gather cannot wait for a {branch.__class__.__name__}: {advice}")
            branch._observed = True
            operations.append(branch)

        async def wait() -> tuple[Any, ...]:
            for operation in operations:
                await settled(operation)
            return tuple([await operation for operation in operations])

        return self._execution.spawn("gather", wait())

    def changed(self, name: str) -> bool:
        """Guards a change of the code. It is false in a run that had already passed this line, and otherwise true."""
        journal = self._execution.journal
        if name not in self._changes:
            if self._reply.enabled and name not in journal.changes:
                journal.changes.append(name)
            self._changes[name] = name in journal.changes
        return self._changes[name]

    def restart(self, data: Any = None) -> NoReturn:
        """Starts the function again with this data and an empty journal. It keeps unread inputs, but no undo."""
        if self._execution.stopped is not None:
            raise Cancelled(self._execution.stopped)
        raise Restart(_json.encode(data))

    def _act(self, field: str, item: Object, action: str | None = None, arguments: Any = None) -> None:
        self._execution.refuse_in_run()
        if action is not None:
            self._execution.refuse_forgotten_wait()
            self._execution.record(f"{action} {_json.checksum(arguments)}")
        self._reply.add(field, item)

    def _undo_effect(self, effect: _Deferred) -> None:
        def perform() -> None:
            self._execution.record(effect.operation)
            self._reply.add(effect.field, effect.item)

        self._execution.refuse_in_run()
        self._compensations.append(Compensation(effect.operation, perform))

    def _attempt(self, request: Request, timeout: Duration | None, compensation: bool) -> Callable[[], Operation[Any]]:
        """Returns a function that starts the call. The arguments are copied now, because the workflow may change them."""
        self._execution.refuse_in_run()
        checksum = _json.checksum(request.arguments)
        call = {"tool": request.name, "args": _json.encode(request.arguments), "parallel": True}
        if timeout is not None:
            call["expires_in"] = _time.expiry(timeout)
        if self._reply.enabled:
            request.encode()
        hint = Any if request.tool is None or compensation else request.tool.result

        def attempt() -> Operation[Any]:
            id, operation = self._execution.start("call", request.name, checksum, hint=hint, compensation=compensation)
            if id is not None:
                self._reply.add("calls", {"id": id, **call})
            return operation

        return attempt

    def _with_retries(
        self, name: str, attempt: Callable[[], Operation[Any]], retry: int, backoff: Duration, compensation: bool
    ) -> Operation[Any]:
        if not isinstance(retry, int) or retry < 0:
            raise ValueError(f"retry must be a number of retries, not {retry!r}")
        if retry == 0:
            return self._execution.track(name, attempt())
        first_delay = _time.seconds(backoff)

        async def repeat() -> Any:
            delay = first_delay
            for _ in range(retry):
                try:
                    return await attempt()
                except (Timeout, FinalFailure):
                    raise
                except Failure:
                    pass
                await self._sleep(delay, compensation)
                delay = max(first_delay, min(2 * delay, _MAX_BACKOFF))
            return await attempt()

        return self._execution.spawn(name, repeat())

    def _sleep(self, until: Duration | datetime, compensation: bool) -> Operation[None]:
        id, operation = self._execution.start("sleep", "", compensation=compensation)
        if id is not None:
            self._execution.set_timer(id, until)
        return operation


def _timed(timeout: object) -> str:
    """Marks a wait that has a timer. Its duration is not compared, so a run that already waits keeps the old one."""
    return "" if timeout is None else "timeout"


def _result_hint(function: Callable[..., Any]) -> Any:
    """Returns the type of a function's result, if JSON can restore it. A library's annotations may be anything."""
    try:
        hint = _types.result_hint(function)
        _types.schema(hint, {})
    except TypeError:
        return Any
    return hint
