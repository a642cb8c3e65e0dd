"""Tries out, without effects, whether a workflow would fail if its gathers raised their errors now."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Callable

from .._base import output as _output
from .._base.errors import Failure
from .._workflow.gathers import follows
from .._workflow.scheduler import DEADLINE

if TYPE_CHECKING:
    from .._workflow.step import Step

_MAX_TRIALS = 100
_MAX_ROUNDS = 20
_TRUE, _FALSE, _FAILS = range(3)  # the outcomes of an operation
_ASSUMED = ("call", "run", "ask", "sleep")  # any other wait may be for a decision to continue


class _Anything(str):
    """A true value that equals every other."""

    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return True

    def __ne__(self, other: object) -> bool:
        return False


def will_fail(new_step: Callable[[], Step]) -> bool:
    """Reports whether the workflow fails after each combination of outcomes of the operations that its errors lead to."""
    plans: list[list[int]] = [[]]
    for plan in plans:
        with new_step() as step:
            chosen = _try(step, plan)
        if chosen is None:
            return False

        plans += [[*chosen[:i], other] for i in range(len(plan), len(chosen)) for other in (_FALSE, _FAILS)]
        if len(plans) > _MAX_TRIALS:
            return False
    return True


def _try(step: Step, plan: list[int]) -> list[int] | None:
    """Raises the errors after a replay. It returns the outcomes that it has chosen, or None if the workflow survives."""
    execution, scheduler = step.execution, step.execution.scheduler
    raised: list[BaseException] = []
    chosen: list[int] = []

    def assume(id: str) -> None:
        if execution.open[id].kind == "sleep":
            return None if execution.open[id].name == DEADLINE else execution.close(id)
        chosen.append(plan[len(chosen)] if len(chosen) < len(plan) else _TRUE)
        if chosen[-1] != _FAILS:
            return execution.close(id, _Anything("result") if chosen[-1] == _TRUE else None)
        raised.append(Failure(retry=False))
        execution.close(id, error=raised[-1])

    with _output.muted(), contextlib.suppress(BaseException):
        step.replay()
        execution.begin({"step": step.request["step"], "tag": "trial", "now": step.request["now"]}, live=True)
        for _ in range(_MAX_ROUNDS):
            for gather in execution.gathers.failing():
                raised.append(gather.failures[0])
                scheduler.finish(gather.operation, error=raised[-1])
            for id in [id for id, w in execution.open.items() if w.kind in _ASSUMED and execution.is_new(id)]:
                assume(id)

            with execution:
                scheduler.run()
            if step.error is not None:
                break

    # After an assumed result, an unrelated error may only be due to that result.
    fails = step.error is not None and (not chosen or any(follows(step.error, error) for error in raised))
    return chosen if fails else None
