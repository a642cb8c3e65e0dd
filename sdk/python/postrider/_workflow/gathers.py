"""Waits for the branches of ctx.gather, and interrupts them once a failure is certain to end the workflow.

A gather raises its error only when all branches have ended, so the workflow cannot fail earlier by itself. A step therefore
tries out what that error would do; see trial.py. If the workflow would fail, the next entry has the kind DOOMED.

An interruption is a stop that ends when nothing is open any more. The gather then raises its error in a running workflow,
whose except and finally blocks can still make calls.
"""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING, Any, NamedTuple

from .._base.errors import Cancelled, Failure, Uncertain
from .._base.json import Object
from .scheduler import Operation, settled

if TYPE_CHECKING:
    from .execution import Execution

DOOMED = "doomed"
INTERRUPTED = "a parallel branch has failed"  # as Execution.stopped

_MESSAGES = ("publish ", "send ")
_ACTIONS = ("call ", "ask ", *_MESSAGES)


class _Gather(NamedTuple):
    operation: Operation[Any]
    branches: list[Operation[Any]]
    entry: Object  # that has started it

    @property
    def failures(self) -> list[BaseException]:
        return [branch._error for branch in self.branches if isinstance(branch._error, (Failure, Uncertain))]


class Gathers:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.interrupted_by: BaseException | None = None  # has cut a branch short, so the workflow cannot succeed
        self._all: list[_Gather] = []
        self._sound_at = 0  # the scheduler's count of failures when no gather was failing
        self._doomed: list[_Gather] = []
        self._interruption: Operation[None] | None = None

    @property
    def doomed(self) -> bool:
        return bool(self._doomed) and any(not gather.operation._done for gather in self._doomed)

    def add(self, branches: list[Operation[Any]]) -> Operation[Any]:
        execution = self._execution

        async def wait() -> tuple[Any, ...]:
            for branch in branches:
                await settled(branch)
            if self._interruption is not None and any(gather.branches is branches for gather in self._doomed):
                await settled(self._interruption)

            # A Failure must not hide an unknown outcome, nor be hidden by a call that it has withdrawn.
            failed = [b for b in branches if b._error is not None and not isinstance(b._error, Cancelled)]
            if failed and execution.stopped is None:
                await next((b for b in failed if isinstance(b._error, Uncertain)), failed[0])
            return tuple([await branch for branch in branches])

        gather = execution.spawn("gather", wait())
        if not gather._done:
            gather._source = branches
        while self._all and self._all[-1].operation._done:
            self._all.pop()
        if any(branch._error is not None for branch in branches):
            self._sound_at = -1
        self._all.append(_Gather(gather, branches, execution.journal.entry))
        return gather

    def failing(self) -> list[_Gather]:
        """Returns each gather that still waits although a branch has failed."""
        failures = self._execution.scheduler.failures
        if failures == self._sound_at:
            return []

        self._all = [gather for gather in self._all if not gather.operation._done]
        failing = [gather for gather in self._all if gather.failures]
        self._sound_at = -1 if failing else failures
        return failing

    def mark_doomed(self) -> None:
        self._doomed = self.failing()

    def interrupted(self) -> list[Operation[Any]]:
        return [gather.operation for gather in self._doomed]

    def withdrawal(self) -> str:
        """Returns the reply's field withdraw for the step that dooms the workflow. Only unapproved covers its own calls."""
        execution = self._execution
        has_new_call = any(w.kind == "call" and execution.is_new(id) for id, w in execution.open.items())
        return "unstarted" if not has_new_call and (self._has_undo() or self._is_untouched()) else "unapproved"

    def interrupt(self) -> None:
        """Stops the branches of a doomed workflow, unless their later lines may be its only way to clean up."""
        execution = self._execution
        if execution.stopped is not None or not self.doomed:
            return

        acting = any(w.kind in ("call", "ask") and not w.child for w in execution.open.values())
        if execution.journal.decide("interrupt", self._has_undo() or (not acting and self._is_untouched())):
            execution.record("interrupt")
            execution.warn("workflow.interrupted", {"operations": len(execution.open)})
            self._interruption = Operation(execution.scheduler)
            execution.stop(INTERRUPTED)

    def advance(self) -> None:
        """Begins or ends an interruption. It is called when all code waits."""
        execution, scheduler = self._execution, self._execution.scheduler
        if not self._doomed:
            return

        self.interrupt()
        scheduler.run()
        if self._interruption is None or execution.is_busy():
            return

        if execution.stopped == INTERRUPTED:
            errors = (branch._error for gather in self._doomed for branch in gather.branches)
            if scheduler.cancelled or any(isinstance(error, Cancelled) for error in errors):
                self.interrupted_by = self._doomed[0].failures[0]
            execution.stopped = None
            scheduler.forget_cancellation()
        interruption, self._interruption = self._interruption, None
        scheduler.finish(interruption)
        scheduler.run()

    def _has_undo(self) -> bool:
        """Reports whether the workflow relies on its undo list. An unattended one has nothing else."""
        return bool(self._execution.undo) or self._execution.unattended

    def _is_untouched(self) -> bool:
        """Reports whether nothing has acted before the gather, and the other branches are still at their first wait."""
        execution = self._execution
        start = next(g.entry for g in self._all if not g.operation._done)
        earlier = takewhile(lambda entry: entry is not start, execution.journal.entries)
        return (
            all(id.startswith(start["tag"]) for id in execution.open)
            and not any(op.startswith(_MESSAGES) for op in start.get("ops", ()))
            and not any(op.startswith(_ACTIONS) for entry in earlier for op in entry.get("ops", ()))
        )
