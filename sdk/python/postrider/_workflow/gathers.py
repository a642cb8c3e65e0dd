"""Waits for the branches of ctx.gather, and decides what the failure of one means for the others.

They continue, but their calls that await approval are withdrawn. With fail_fast, the workflow stops instead. That
needs a declaration, because it is wrong if the workflow recovers, or if a branch was about to close its valve. Even then a
gather waits for the started calls, or a finally block could close a valve before it opens.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, NamedTuple

from .._base.errors import Cancelled, Failure, Uncertain
from .._base.json import Object
from .scheduler import Branch, Operation, settled

if TYPE_CHECKING:
    from .execution import Execution
    from .step import Step

# The kind of an entry and a value of Execution.stopped, which only _guesses/gathers.py writes.
DOOMED = "doomed"
INTERRUPTED = "a parallel branch has failed"

_FAILED_FAST = "a branch has ended the workflow"


class Gather(NamedTuple):
    operation: Operation[Any]
    branches: list[Operation[Any]]
    sources: list[Any]  # of the branches, which forget them when they end
    entry: Object  # that has started it
    fail_fast: bool

    @property
    def failures(self) -> list[BaseException]:
        return _failures(self.branches)


class Gathers:
    strict = True
    interrupted_by: BaseException | None = None  # has cut a branch short, so the workflow cannot succeed

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.fatal: BaseException | None = None  # the failure with which fail_fast has stopped the workflow
        self._all: list[Gather] = []
        self._may_fail_fast = False
        self._sound_at = 0  # the scheduler's count of failures when no gather was failing

    def add(self, branches: list[Operation[Any]], fail_fast: bool) -> Operation[Any]:
        execution = self._execution
        gather = execution.spawn("gather", self._wait(branches, fail_fast))
        if not gather._done:
            gather._source = branches

        while self._all and self._all[-1].operation._done:
            self._all.pop()
        if any(branch._error is not None for branch in branches):
            self._sound_at = -1
        self._may_fail_fast |= fail_fast
        self._all.append(Gather(gather, branches, [b._source for b in branches], execution.journal.entry, fail_fast))
        return gather

    async def _wait(self, branches: list[Operation[Any]], fail_fast: bool) -> tuple[Any, ...]:
        await self._settle(branches)
        if fail_fast:
            self._fail_fast(branches)

        # A Failure must not hide an unknown outcome, nor be hidden by a call that it has withdrawn.
        failed = [b._error for b in branches if b._error is not None and not isinstance(b._error, Cancelled)]
        uncertain = next((error for error in failed if isinstance(error, Uncertain)), None)
        if failed and self.fatal is not None:
            self.fatal = uncertain or self.fatal
            raise self.fatal
        if failed and self._execution.stopped is None:
            raise uncertain or failed[0]
        return tuple([await branch for branch in branches])

    async def _settle(self, branches: list[Operation[Any]]) -> None:
        for branch in branches:
            await settled(branch)

    def failing(self) -> list[Gather]:
        """Returns each gather that still waits although a branch has failed."""
        failures = self._execution.scheduler.failures
        if failures == self._sound_at:
            return []

        self._all = [gather for gather in self._all if not gather.operation._done]
        failing = [gather for gather in self._all if gather.failures]
        self._sound_at = -1 if failing else failures
        return failing

    def advance(self) -> None:
        """Is called when all code waits."""
        if not self._may_fail_fast or self._execution.is_ending:
            return

        for gather in self.failing():
            if gather.fail_fast:
                self._fail_fast(gather.branches)
        self._execution.scheduler.run()

    def _fail_fast(self, branches: list[Operation[Any]]) -> None:
        execution = self._execution
        if execution.is_ending or not (failures := _failures(branches)):
            return

        self.fatal = failures[0]
        execution.record("interrupt")
        execution.warn("workflow.interrupted", {"operations": len(execution.open)})
        execution.fail(_FAILED_FAST)

        # A call that nothing awaits, such as a last notification, is still made.
        for id, waiting in list(execution.open.items()):
            if waiting.kind == "call" and execution.is_new(id) and getattr(waiting.operation(), "_observed", False):
                execution.report_not_called(str(waiting))
                execution.withdraw(id, Cancelled(execution.stopped))

    def is_handling_fatal(self) -> bool:
        """Reports whether an except or finally block for that failure is running."""
        return self.fatal is not None and follows(sys.exc_info()[1], self.fatal)

    def withdraw_unapproved(self) -> None:
        """Ends each step. It names all calls of the failing gathers, because only the node knows which need approval."""
        execution = self._execution
        if execution.stopped is not None or not (failing := self.failing()) or not (calls := self._calls_of(failing)):
            return

        if "cancel_unapproved" in execution.features:
            execution.reply.fields["cancel_unapproved"] = calls
        elif execution.can_withdraw:
            execution.reply.fields.setdefault("withdraw", "unapproved")

    def _calls_of(self, gathers: list[Gather]) -> list[str]:
        """Returns the IDs of the open calls that the branches have started or wait for, also through other branches."""
        execution = self._execution
        started: dict[Branch | None, dict[Any, None]] = {}
        for part, creator in [*((b, b.parent) for b in execution.scheduler.branches), *self._creators()]:
            while creator is not None:
                started.setdefault(creator, {})[part] = None
                part, creator = creator, creator.parent

        found, seen = [source for gather in gathers for source in gather.sources], set()
        for item in found:
            if id(item) in seen:
                continue
            seen.add(id(item))
            if isinstance(item, Branch):
                found += [*started.get(item, ()), item.awaited, item.task and item.task.parts()]
            elif isinstance(item, Operation):
                found.append(item._source)
            elif isinstance(item, list):
                found += item
            elif hasattr(item, "branch"):  # a task
                found.append(item.branch)

        ids = {item for item in found if isinstance(item, str)}
        return [id for id, _ in self._creators() if id in ids]

    def _creators(self) -> list[tuple[Any, Branch | None]]:
        return [(id, waiting.creator) for id, waiting in self._execution.open.items() if waiting.kind == "call"]

    # Only an app that is not strict reacts to these.

    def after_input(self, step: Step) -> None: ...

    def after_undo(self) -> None: ...

    def mark_doomed(self) -> None: ...

    def interrupted(self) -> list[Operation[Any]]:
        return []


def _failures(branches: list[Operation[Any]]) -> list[BaseException]:
    return [branch._error for branch in branches if isinstance(branch._error, (Failure, Uncertain))]


def follows(error: BaseException | None, cause: BaseException) -> bool:
    """Reports whether an error is the cause itself, or was raised while that was handled."""
    while error is not None and error is not cause:
        error = error.__context__
    return error is cause
