"""Tries out, without effects, whether a workflow would fail if its gathers raised their errors now."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from . import _output

if TYPE_CHECKING:
    from ._step import Step

_MAX_ROUNDS = 20
_ASSUMED = ("call", "run", "ask", "sleep")  # any other wait may be for a decision to continue


class _Anything(str):
    """A true value that equals every other."""

    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return True

    def __ne__(self, other: object) -> bool:
        return False


# What the operations in an except block return. A workflow that fails after both does not depend on their results.
RESULTS = (_Anything("result"), None)


def fails(step: Step, result: Any) -> bool:
    """Replays a new step, and reports whether the errors end the workflow. Each later operation returns result."""
    execution, scheduler = step.execution, step.execution.scheduler
    raised: list[BaseException] = []
    assumed = False

    with _output.muted(), contextlib.suppress(BaseException):
        step.replay()
        execution.begin({"step": step.request["step"], "tag": "trial", "now": step.request["now"]}, live=True)
        for _ in range(_MAX_ROUNDS):
            for gather in execution.gathers.failing():
                raised.append(gather.failures[0])
                scheduler.finish(gather.operation, error=raised[-1])
            for id in [id for id, w in execution.open.items() if w.kind in _ASSUMED and execution.is_new(id)]:
                assumed = True
                execution.close(id, result)

            scheduler.run()
            if step.error is not None:
                break

    # After an assumed result, an unrelated error may only be due to that result.
    return step.error is not None and (not assumed or any(_follows(step.error, error) for error in raised))


def _follows(error: BaseException | None, cause: BaseException) -> bool:
    """Reports whether an error is the cause itself, or was raised while that was handled."""
    while error is not None and error is not cause:
        error = error.__context__
    return error is cause
