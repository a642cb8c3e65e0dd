"""Runs a workflow's coroutines, in an order that depends only on the journal."""

from __future__ import annotations

import contextlib
import sys
from collections import deque
from collections.abc import Coroutine, Generator
from typing import TYPE_CHECKING, Any, Callable, Generic, NoReturn, TypeVar

from . import _errors, _guard
from ._errors import Cancelled, Failure, Uncertain
from ._guard import FOREIGN_AWAIT

T = TypeVar("T")

# Each attempt to close a coroutine leaves one finally block that awaits something.
_CLOSE_ATTEMPTS = 20

_NOT_A_RESULT = "an operation is not its result; is an await missing?"


class Restart(BaseException):
    def __init__(self, data: Any) -> None:
        self.data = data


class Operation(Generic[T]):
    """An operation of a workflow. It has already started; await it for its result."""

    __slots__ = ("_done", "_error", "_observed", "_scheduler", "_value", "_waiters")

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._done = self._observed = False
        self._value: Any = None
        self._error: BaseException | None = None
        self._waiters: list[Callable[[], None]] = []

    def __await__(self) -> Generator[Any, None, T]:
        self._observed = True
        while not self._done or self._scheduler.halted:
            yield self
        if isinstance(self._error, Cancelled):
            raise self._scheduler.show(self._error)
        if self._error is not None:
            raise self._error
        value: T = self._value
        return value

    def _refuse(self, *_: object) -> NoReturn:
        raise _guard.misuse(TypeError(_NOT_A_RESULT))

    __bool__ = __str__ = __format__ = __eq__ = __ne__ = _refuse
    __hash__ = object.__hash__

    if not TYPE_CHECKING:  # a type checker should still refuse these
        __getitem__ = __len__ = __contains__ = __int__ = __float__ = __lt__ = __le__ = __gt__ = __ge__ = _refuse
        __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = _refuse

        def __getattr__(self, name):
            error = AttributeError(_NOT_A_RESULT)
            is_probe = name.startswith("_") or not _errors.in_application(sys._getframe(1).f_code.co_filename)
            raise error if is_probe else _guard.misuse(error)


class Wait(Operation[T]):
    """An operation that is useless unless it is awaited. It reports if the workflow drops it without that."""

    __slots__ = ("__weakref__", "_on_forgotten")

    def __init__(self, scheduler: Scheduler, on_forgotten: Callable[[], None]) -> None:
        super().__init__(scheduler)
        self._on_forgotten = on_forgotten

    def __del__(self) -> None:
        if not self._observed:
            self._on_forgotten()


class settled:
    """Awaits an operation without taking its result or its error."""

    def __init__(self, operation: Operation[Any]) -> None:
        self._operation = operation

    def __await__(self) -> Any:
        while not self._operation._done or self._operation._scheduler.halted:
            yield self._operation


class Scheduler:
    """Wakes only the coroutines that wait for a finished operation.

    Once it has halted, every await suspends permanently. Raising instead would let a loop with a bare except spin.
    """

    def __init__(self) -> None:
        self.halted = False
        self.cancelled: Cancelled | None = None  # what an await has raised, even if the workflow has caught it
        self._error: BaseException | None = None
        self._ready: deque[Callable[[], None]] = deque()
        self.failures = 0  # the number of operations that have ended with an error
        self.coroutines: dict[int, Coroutine[Any, Any, Any]] = {}  # the unfinished ones, by index
        self.moved: set[int] = set()  # the coroutines that have run since the set was cleared
        self._spawned = 0
        self._last: Coroutine[Any, Any, Any] | None = None
        self._running = -1  # the index of a coroutine
        self._informed: set[int] = set()  # the coroutines that have seen Cancelled

    @property
    def branch_saw_cancelled(self) -> bool:
        return self._running in self._informed

    def show(self, cancelled: Cancelled) -> Cancelled:
        """Notes that the running branch is about to get a Cancelled, and returns it."""
        self.cancelled = cancelled
        self._informed.add(self._running)
        return cancelled

    def forget_cancellation(self) -> None:
        self.cancelled = None
        self._informed.clear()

    def finish(self, operation: Operation[Any], value: Any = None, error: BaseException | None = None) -> None:
        operation._done, operation._value, operation._error = True, value, error
        self.failures += error is not None
        self._ready.extend(operation._waiters)

    def failed(self, error: BaseException) -> Operation[Any]:
        operation: Operation[Any] = Operation(self)
        self.finish(operation, error=error)
        return operation

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> Operation[T]:
        """Runs a coroutine until it first waits, and returns an operation for its result."""
        task: Operation[T] = Operation(self)
        index, self._spawned = self._spawned, self._spawned + 1
        self.coroutines[index] = coroutine
        if self.branch_saw_cancelled:
            self._informed.add(index)

        parent = self._running
        self._advance(index, task)
        self._running = parent
        return task

    def run(self) -> None:
        """Runs until every coroutine waits. It raises the error that has halted the workflow, if any."""
        while self._ready and not self.halted:
            self._ready.popleft()()
        if self._error is not None:
            raise self._error

    def halt(self, error: BaseException) -> None:
        if not self.halted:
            self.halted, self._error = True, error

    def waiting_at(self) -> str | None:
        """Returns the source line at which the coroutine that ran last is waiting."""
        where = None
        coroutine: Any = self._last
        while frame := getattr(coroutine, "cr_frame", None):
            if not _errors.in_sdk(frame.f_code.co_filename):
                where = _errors.location(frame)
            coroutine = coroutine.cr_await
        return where

    def close(self) -> None:
        """Discards the suspended coroutines. That runs their finally blocks, so the caller must turn off effects first."""
        self.halted, self._last = True, None
        hook, sys.unraisablehook = sys.unraisablehook, lambda _: None  # reports a coroutine that never lets go
        try:
            while self.coroutines:
                _close(self.coroutines.popitem()[1])
        finally:
            sys.unraisablehook = hook

    def _advance(self, index: int, task: Operation[Any]) -> None:
        if self.halted:
            return

        coroutine, self._running = self.coroutines[index], index
        try:
            awaited = coroutine.send(None)
        except StopIteration as end:
            del self.coroutines[index]
            self.finish(task, end.value)
        except (Failure, Uncertain, Cancelled, Restart) as error:
            del self.coroutines[index]
            self.finish(task, error=error)
        except BaseException as bug:  # other branches must not act while this one is broken
            if isinstance(bug, RuntimeError) and "event loop" in str(bug) and FOREIGN_AWAIT not in str(bug):
                bug.args = (f"{bug}: {FOREIGN_AWAIT}",)
            self.halt(bug)
        else:
            self._last = coroutine
            self.moved.add(index)
            if isinstance(awaited, Operation):
                awaited._waiters.append(lambda: self._advance(index, task))
            else:
                self.halt(_errors.Stuck(f"{self.waiting_at()}: {FOREIGN_AWAIT}"))


def _close(coroutine: Coroutine[Any, Any, Any]) -> None:
    for _ in range(_CLOSE_ATTEMPTS):
        with contextlib.suppress(BaseException):
            coroutine.close()
            return
