"""Interrupts the branches of ctx.gather once a failure seems certain to end the workflow.

A gather raises its error only when all branches have ended, so the workflow cannot fail earlier by itself. A step therefore
tries out what that error would do; see trial.py. If the workflow would fail, the next entry has the kind WILL_FAIL.

An interruption is a stop that ends when nothing is open any more. The gather then raises its error in a running workflow,
whose except and finally blocks can still make calls.
"""

from __future__ import annotations

from itertools import takewhile
from typing import Any

from .._base import warnings as _warnings
from .._base.errors import Cancelled
from .._workflow.execution import Execution
from .._workflow.gathers import INTERRUPTED, WILL_FAIL, Gather, Gathers
from .._workflow.scheduler import Operation, settled
from .._workflow.step import Step
from . import trial as _trial

_MESSAGES = ("publish ", "send ")
_ACTIONS = ("call ", "ask ", *_MESSAGES)
_GUESSED = "has guessed that a failure ends the workflow; declare that with fail_fast=True, or use App(strict=True)"


class PredictingGathers(Gathers):
    strict = False

    def __init__(self, execution: Execution) -> None:
        super().__init__(execution)
        self._unhandled: list[Gather] = []
        self._interruption: Operation[None] | None = None

    @property
    def will_fail(self) -> bool:
        return bool(self._unhandled) and any(not gather.operation._done for gather in self._unhandled)

    async def _settle(self, branches: list[Operation[Any]]) -> None:
        await super()._settle(branches)
        if self._interruption is not None and any(gather.branches is branches for gather in self._unhandled):
            await settled(self._interruption)

    def after_input(self, step: Step) -> None:
        """Finds out whether a gather has begun to wait only to raise an error that the workflow will not handle."""
        execution = self._execution
        if execution.stopped is not None or self.will_fail or not execution.can_withdraw or not self.failing():
            return

        def new_step() -> Step:
            return Step(step.agent, {**step.request, "state": step.journal.state().parse()}, step.heartbeat)

        if _trial.will_fail(new_step):
            step.journal.next, step.reply.fields["withdraw"] = {"kind": WILL_FAIL}, self._withdrawal()

    def after_undo(self) -> None:
        self._interrupt()

    def after_step(self) -> None:
        if self.will_fail and self._execution.stopped is None:  # the branches continue, but nobody may approve them
            self._execution.reply.fields["withdraw"] = "unapproved"

    def mark_unhandled(self) -> None:
        self._unhandled = self.failing()

    def interrupted(self) -> list[Operation[Any]]:
        return [gather.operation for gather in self._unhandled]

    def _withdrawal(self) -> str:
        """Returns the reply's field withdraw for the step that finds the failure. Only unapproved covers its own calls."""
        execution = self._execution
        has_new_call = any(w.kind == "call" and execution.is_new(id) for id, w in execution.open.items())
        return "unstarted" if not has_new_call and (self._has_undo() or self._is_untouched()) else "unapproved"

    def _interrupt(self) -> None:
        """Stops the branches of a workflow that will fail, unless their later lines may be its only way to clean up."""
        execution = self._execution
        if execution.stopped is not None or not self.will_fail:
            return

        acting = any(w.kind in ("call", "ask") and not w.child for w in execution.open.values())
        if execution.journal.decide("interrupt", self._has_undo() or (not acting and self._is_untouched())):
            execution.record("interrupt")
            execution.warn("workflow.interrupted", {"operations": len(execution.open)})
            _warnings.warn("ctx.gather", _GUESSED)
            self._interruption = Operation(execution.scheduler)
            execution.stop(INTERRUPTED)

    def advance(self) -> None:
        """Begins or ends an interruption. It is called when all code waits."""
        super().advance()
        execution, scheduler = self._execution, self._execution.scheduler
        if not self._unhandled:
            return

        self._interrupt()
        scheduler.run()
        if self._interruption is None or execution.is_busy():
            return

        if execution.stopped == INTERRUPTED:
            errors = (branch._error for gather in self._unhandled for branch in gather.branches)
            if scheduler.cancelled or any(isinstance(error, Cancelled) for error in errors):
                self.interrupted_by = self._unhandled[0].failures[0]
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
