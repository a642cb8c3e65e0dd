"""The waits for a workflow's own holds.

A wait asks the device's run, but changes nothing there. So its question is never withdrawn, and an answer that nothing
waits for is no fault. internal/device/follow.go describes the question and the answer.
"""

from datetime import datetime
from typing import TYPE_CHECKING, Any

from .._agents.effects import ASK_PREFIX
from .._base.json import Object
from .._base.time import Duration
from .._values import failure as _failure
from .scheduler import Operation

if TYPE_CHECKING:
    from .execution import Execution, Open

ANSWER = "reply.hold"

_EVENTS = {"confirmed": "confirm", "ended": "end"}

# This exceeds the number of commands that a step can send.
_HOLDS_PER_STEP = 1 << 16


class Follows:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution

        # The number of the latest hold on each device's run. It grows with each hold, also across restarts.
        self._holds: dict[str, int] = {}
        self._released: set[str] = set()

    def note_hold(self, run: str) -> None:
        self._holds[run] = max(self._holds.get(run, 0) + 1, self._execution.journal.entry["step"] * _HOLDS_PER_STEP)
        self._released.discard(run)

    def note_release(self, run: str) -> None:
        self._released.add(run)

    def start(self, question: Object, timeout: Duration | datetime | None) -> Operation[Any]:
        """Opens a wait. The waits for the same hold share one question."""
        execution, run = self._execution, question["run"]
        name, hold = f"{run} to {_EVENTS[question['type']]} the hold", self._holds.get(run, 0)
        newest = next((w for w in reversed(execution.open.values()) if _follows(w, name)), None)
        is_asked = newest is not None and newest.hold == hold

        id, operation = execution.start("device", name, "" if timeout is None else "timeout", hold=hold)
        if id is None:
            return operation

        if not is_asked:
            data = {"wait": name, "hold": hold, "released": run in self._released}
            execution.reply.add("commands", {**question, "data": data, "id": ASK_PREFIX + id})
        if timeout is not None:
            execution.set_timer(id, timeout)
        return operation

    def read(self, answer: Any) -> Object | None:
        """Returns the entry for the newest wait that an answer ends."""
        if not isinstance(answer, dict):
            return None

        ended = [id for id, waiting in self._waits(answer.get("wait")) if waiting.hold <= answer["hold"]]
        if not ended:
            return None

        entry = {"kind": "result", "op": ended[-1]}
        if "error" in answer:
            return {**entry, "status": "error", "error": answer["error"], "failure": {"code": answer["reason"]}}
        return {**entry, "status": "ok", "data": answer.get("reason")}

    def deliver(self, entry: Object) -> None:
        """Ends the wait that an entry names, and the older ones of its name."""
        execution = self._execution
        for id, _ in self._waits(execution.open[entry["op"]].name):
            if entry["status"] == "ok":
                execution.close(id, entry["data"])
            else:
                execution.close(id, error=_failure.rebuild(entry["error"], entry.get("failure")))
            if id == entry["op"]:
                return

    def _waits(self, name: object) -> list[tuple[str, Open]]:
        return [(id, w) for id, w in self._execution.open.items() if _follows(w, name)]


def _follows(waiting: Open, name: object) -> bool:
    return waiting.kind == "device" and waiting.name == name
