"""Cancels the other branches of a ctx.gather in which one has failed.

Each branch gets Cancelled once. If it waits for a started call, it gets the result first, so that it can register its
undo, and its next operation raises Cancelled. Cleanup is skipped over, even a finally block that no error has entered.
"""

import itertools
import sys
import traceback
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from .._base.errors import Cancelled, Failure, Uncertain
from ._runtime import cleanup as _cleanup
from .cleanup import Block, running
from .scheduler import Branch, Interruption, Operation, Withdrawn, settled

if TYPE_CHECKING:
    from .execution import Execution
    from .gathers import Gather

_CUT_SHORT = (
    "{line}: ctx.gather has cancelled a branch after a failure, so the workflow would end without that work; "
    "to let the other branches finish, pass fail_fast=False"
)
_CHOICE = "; resume the run to accept its result and undo nothing, or cancel it to perform its undo list"


class _Cancellation(NamedTuple):
    error: Interruption
    has_work: bool  # the branch is more than a wait or a ctx.run
    line: str  # that of the gather


class Interruptions:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._gathers: dict[Operation[Any], Gather] = {}  # the unfinished ones, while advance runs
        self._failures: dict[Operation[Any], int] = {}  # by gather, the number of failures that have been decided
        self._cancelled: dict[Operation[Any], _Cancellation] = {}  # by branch
        self._pending: dict[Branch, Any] = {}  # what each coroutine awaited when its cancellation was last passed on
        self._seen_failures = 0
        self._decisions = itertools.count()
        self.question = ""  # why the run has paused

    def begin(self) -> None:
        self._decisions = itertools.count()

    def watch(self) -> None:
        """Notes a new gather, whose branches may have failed before."""
        self._seen_failures = 0

    def advance(self, gathers: list[Gather]) -> bool:
        """Is called when all code waits, and reports whether some can continue."""
        scheduler = self._execution.scheduler
        if self._seen_failures != scheduler.failures:
            self._seen_failures = scheduler.failures
            self._gathers = {gather.operation: gather for gather in gathers if not gather.operation._done}
            for gather in self._gathers.values():
                if self._applies(gather.block):
                    self._decide(gather)
            self._gathers = {}

        if self._pending:
            self._pass_on()
        return bool(scheduler.ready) and not scheduler.halted

    def _applies(self, block: Block | None) -> bool:
        """A stop has already cancelled all branches, except those in a cleanup block."""
        return self._execution.stopped is None or running(block) is not None

    def _decide(self, gather: Gather) -> None:
        """Cancels the others after a new failure. A replay follows the record, whatever fail_fast says now."""
        # A withdrawn call is no news after a failure, which may have caused it.
        errors = self._errors(gather.operation)
        failures = sum(not isinstance(error, Withdrawn) for error in errors) or min(len(errors), 1)
        if failures <= self._failures.get(gather.operation, 0):
            return
        self._failures[gather.operation] = failures

        sound = [branch for branch in gather.branches if not self._errors(branch)]
        others = [(branch, of) for branch, of in self._unfinished(sound, gather) if branch not in self._cancelled]
        others = [(b, of) for b, of in others if not (gather.is_plain and of.is_plain and self._is_call(b))]
        stop_spares_them = gather.fail_fast is True and running(gather.block) is not None
        if not self._adopt("cancel branches", bool(others) and (gather.fail_fast is None or stop_spares_them)):
            return

        execution = self._execution
        if any(self._has_work(branch) for branch, _ in others):
            execution.warn("workflow.interrupted", {"operations": len(execution.open)})
        for branch, of in others:
            error = Interruption(gather.block, spares_calls=gather.is_plain and of.is_plain)
            self._cancelled[branch] = _Cancellation(error, self._has_work(branch), gather.line)
            self._cancel(branch, error)

    def _errors(self, operation: Operation[Any]) -> list[BaseException]:
        """Returns the failures and the withdrawals. Those inside a gather count, since no code can catch them."""
        if operation in self._gathers:
            return [error for branch in self._gathers[operation].branches for error in self._errors(branch)]
        error = operation._error
        return (
            [error]
            if isinstance(error, (Failure, Uncertain, Withdrawn)) and not isinstance(error, Interruption)
            else []
        )

    def _unfinished(self, branches: list[Operation[Any]], of: Gather) -> Iterator[tuple[Operation[Any], Gather]]:
        for branch in branches:
            if inner := self._gathers.get(branch):
                yield from self._unfinished(inner.branches, inner)
            elif not branch._done:
                yield branch, of

    def _is_call(self, branch: Operation[Any]) -> bool:
        return isinstance(branch._source, str) and self._execution.open[branch._source].kind == "call"

    def _has_work(self, branch: Operation[Any]) -> bool:
        """A call that needs an approval does not count, because fail_fast=False withdraws it too."""
        if isinstance(branch._source, Branch):
            return branch._source.kind != "run"
        waiting = self._execution.open.get(branch._source)
        return waiting is not None and (waiting.child is not None or (waiting.kind == "call" and waiting.brief))

    def _cancel(self, part: Any, error: Interruption) -> None:
        """Cancels an operation, a task or a coroutine."""
        source = part._source if isinstance(part, Operation) else getattr(part, "branch", part)
        if isinstance(source, str):
            self._withdraw(source, error)
        elif isinstance(source, list):
            for member in source:
                self._cancel(member, error)
        elif isinstance(source, Branch) and not source.was_interrupted and not source.result._done:
            source.interruption = source.interruption or error
            self._pending.setdefault(source, None)

    def _withdraw(self, id: str, error: Interruption) -> None:
        execution = self._execution
        waiting = execution.open[id]
        if waiting.withdrawal is not None or (waiting.kind == "call" and error.spares_calls):
            return

        if waiting.kind not in ("call", "ask"):
            execution.record(f"withdraw {id}")
        elif execution.is_new(id) and not waiting.detach:
            execution.report_not_called(str(waiting))
        execution.withdraw(id, error)

    def _pass_on(self) -> None:
        """Cancels what the cancelled coroutines wait for, and the coroutines that they have started."""
        self._pending = {
            branch: seen for branch, seen in self._pending.items() if branch.interruption and branch.awaited is not None
        }
        children = _children(self._execution.scheduler.branches)
        sleepers: list[Branch] = []
        while moved := [branch for branch, seen in self._pending.items() if branch.awaited is not seen]:
            for branch in moved:
                self._pending[branch], error = branch.awaited, branch.interruption
                if error is None or not self._reaches(error, branch, branch.frames()):
                    continue

                parts = branch.task.parts() if branch.task else [branch.awaited]
                if parts is None:
                    sleepers.append(branch)
                for part in [*(parts or ()), *children.get(branch, ())]:
                    self._cancel(part, error)

        for branch in sleepers:
            self._wake(branch)

    def _wake(self, branch: Branch) -> None:
        """Ends the wait for a future of asyncio, unless a result may still be on its way to it."""
        execution, error = self._execution, branch.interruption
        if execution.scheduler.ready or any(waiting.withdrawal is error for waiting in execution.open.values()):
            self._pending[branch] = None
        elif branch.task is not None and error is not None:
            branch.task.stop(error)

    def refusal(self) -> Interruption | None:
        """Returns the error for a new operation of the running branch, if that has a cancellation pending."""
        branch = self._execution.scheduler.running
        if branch is None or branch.interruption is None:
            return None

        stack = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
        frames = itertools.takewhile(lambda frame: frame.f_code is not Branch.advance.__code__, stack)
        return branch.interruption if self._reaches(branch.interruption, branch, frames) else None

    def _reaches(self, error: Interruption, branch: Branch, frames: Iterable[FrameType]) -> bool:
        """Reports whether a cancellation applies to a coroutine now. The cleanup around its gather does not count."""
        if not self._applies(error.block):
            return False

        in_block = running(branch.block) not in (None, running(error.block))
        in_finally = self._execution.journal.live and _cleanup.is_in_finally(frames)
        return not self._adopt("skip interruption", in_block or in_finally)

    def _adopt(self, name: str, wanted: bool) -> bool:
        """Records a decision, or follows the recorded one. The number tells the decisions of one entry apart."""
        return self._execution.adopt(f"{name} {next(self._decisions)}", wanted)

    def has_ended(self, branch: Operation[Any]) -> bool:
        """Reports whether a branch of a gather has got its Cancelled."""
        cancellation = self._cancelled.get(branch)
        return cancellation is not None and (cancellation.error.is_seen or cancellation.error is branch._error)

    async def confirm(self) -> BaseException | None:
        """Precedes a result or a restart. If a branch was cut short, it returns an error unless a person accepts that."""
        lines = (c.line for branch, c in self._cancelled.items() if c.has_work and self.has_ended(branch))
        if (line := next(lines, None)) is None:
            return None

        execution, problem = self._execution, _CUT_SHORT.format(line=line)
        if execution.stopped is not None:
            return Cancelled(execution.stopped)
        if not execution.journal.decide("resume", not execution.unattended):
            return Failure(problem)

        self.question = problem + _CHOICE
        _, answer = execution.start("resume", "")
        await settled(answer)
        return answer._error


def _children(branches: dict[Branch, None]) -> dict[Branch, list[Branch]]:
    """Groups the unfinished coroutines by the nearest unfinished one that has started them."""
    children: dict[Branch, list[Branch]] = {}
    for branch in branches:
        parent = branch.parent
        while parent is not None and parent not in branches:
            parent = parent.parent
        if parent is not None:
            children.setdefault(parent, []).append(branch)
    return children
