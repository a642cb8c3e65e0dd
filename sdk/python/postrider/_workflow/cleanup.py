"""Decides which operations are cleanup, so that a stop neither refuses nor ends them.

In a block of ctx.cleanup, those are all operations. In a finally block or an exit method, they are the calls with their
retries, and the messages. Each decision is recorded, because older runs have none, and the source may change.
"""

import itertools
from typing import TYPE_CHECKING, Any

from .._agents.effects import ASK_PREFIX
from .._base.json import Object
from .scheduler import Branch, Operation, settled

if TYPE_CHECKING:
    from .execution import Execution, Open

# The time for which cleanup waits until a device's run has taken a release. That run may be paused.
_RELEASE_TIMEOUT = "10s"


class Block:
    """A block of ctx.cleanup. The branches that start in it belong to it until it ends."""

    _branch: Branch
    _end: Operation[None]
    outer: Block | None = None

    def __init__(self, execution: Execution) -> None:
        self._execution = execution

    async def __aenter__(self) -> None:
        execution = self._execution
        if (branch := execution.scheduler.running) is None or hasattr(self, "_branch"):
            raise RuntimeError("write async with ctx.cleanup() for each block, in the workflow's own code")

        self._branch, self._end = branch, execution.track("cleanup", Operation(execution.scheduler))
        self.outer, branch.block = branch.block, self
        await execution.cleanup.end_holds()

    async def __aexit__(self, *_: object) -> None:
        execution = self._execution
        self._branch.block = self.outer
        if execution.scheduler.halted:
            return

        execution.scheduler.finish(self._end)
        if self._branch.task is not None:
            self._branch.task.leave_block()
        if execution.stopped is not None:  # for the waits that the block leaves behind
            execution.stop(execution.stopped, children=execution.failing)


def running(block: Block | None) -> Block | None:
    """Returns a block, or the nearest one around it, that has not ended."""
    while block is not None and block._end._done:
        block = block.outer
    return block


class Cleanup:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._decisions = itertools.count()

        # This has the release of each held device, whether the hold is a lock, and the block that has made it.
        self._holds: dict[str, tuple[Object, bool, Block | None]] = {}
        self._releases: list[Operation[Any]] = []

    @property
    def block(self) -> Block | None:
        """The block of the running code."""
        branch = self._execution.scheduler.running
        return None if branch is None else running(branch.block)

    def admits(self, in_finally: bool) -> bool:
        """Decides whether the running code may start an operation after a stop."""
        return self._execution.adopt(f"cleanup {next(self._decisions)}", in_finally or self.block is not None)

    def keeps(self, id: str, waiting: Open) -> bool:
        """Decides whether an open operation outlasts a stop."""
        waiting.kept = self._execution.adopt(f"keep {id}", waiting.is_cleanup)
        return waiting.kept

    def note_hold(self, release: Object, lock: bool) -> None:
        self._holds[release["run"]] = release, lock, self.block

    def delays_call(self, in_finally: bool) -> bool:
        """Decides whether a new call must wait for end_holds."""
        may_be_held = self._holds or not all(release._done for release in self._releases)
        return self._execution.failing and bool(may_be_held) and self.admits(in_finally)

    async def end_holds(self) -> None:
        """Waits until the devices have been commanded, so that a contactor opens before a meter is read."""
        self.release()
        for release in self._releases:
            await settled(release)

    def release(self) -> None:
        """Ends the holds of a run that fails. The undo list releases them again, together with the locks."""
        execution = self._execution
        if not execution.failing:
            return

        for run, (release, lock, block) in list(self._holds.items()):
            if not execution.journal.decide(f"release {run}", not lock and running(block) is None):
                continue

            del self._holds[run]
            execution.follows.note_release(run)
            id, operation = execution.start("release", run, compensation=True, in_finally=True, brief=True)
            if id is not None:
                execution.reply.add("commands", {**release, "id": ASK_PREFIX + id})
                execution.set_timer(id, _RELEASE_TIMEOUT)
                operation._observed = True
                self._releases.append(execution.track("release", operation))
