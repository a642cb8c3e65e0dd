"""Follows an input from the wait that has taken it to the code that reads it.

An input is unread again if the gather around its wait fails, if its task is cancelled, or if the workflow restarts. Any
other input, message or answer that no code has read is reported at the end.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from .._base.errors import Stuck
from .._base.json import Object

if TYPE_CHECKING:
    from .execution import Execution
    from .scheduler import Branch, Operation

# These coroutines of the SDK only stand for what they await.
_WRAPPERS = ("_wrap_awaitable", "_result_of")

_TAKEN_AGAIN = "this input went back to the unread inputs when its wait was given up, and another wait has taken it"


@dataclass(eq=False)
class Take:
    entry: Object
    name: str  # the type of an input, or else the operation that has got a message or an answer
    reader: Branch | None = None  # None also stands for a callback, such as that of asyncio.gather
    returned: bool = False


class Takes:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._unseen: dict[int, Take] = {}  # keyed by step, because several waits may take one message
        self._returned: list[Object] = []  # the inputs that the open waits have not been offered again

        # This has the latest value that a branch has read, with its takes, unless the workflow has acted since.
        self.latest: tuple[Branch | None, Any, tuple[Take, ...]] | None = None

    def add(self, operation: Operation[Any] | None, entry: Object, name: str) -> None:
        self._unseen[entry["step"]] = take = Take(entry, name)
        if operation is not None:
            operation._takes = (take,)

    def read(self, takes: tuple[Take, ...], value: Any) -> None:
        """Notes that the running code gets a value that has these inputs."""
        execution = self._execution
        reader = execution.scheduler.running
        self.latest = reader, value, takes
        for take in takes:
            self._unseen.pop(take.entry["step"], None)
            take.reader = reader or take.reader
            if not take.returned:
                continue

            take.returned = False
            if take.entry in execution.unread:
                execution.unread.remove(take.entry)
            elif execution.journal.live:
                execution.scheduler.halt(Stuck(f"{execution.caller()}: {_TAKEN_AGAIN}"))

    def pass_on(self, branch: Branch, result: Any) -> None:
        """Follows an input that a branch has only returned. A result of None may be a coincidence."""
        (reader, value, takes), self.latest = self.latest or (None, None, ()), None
        is_wrapper = getattr(branch.coroutine, "__name__", "") in _WRAPPERS
        if reader is branch and result is value and (result is not None or is_wrapper):
            branch.result._takes = takes
            for take in takes:
                take.reader, self._unseen[take.entry["step"]] = None, take

    def give_back(self, operations: Iterable[Operation[Any]], gather: Branch | None = None) -> None:
        """Makes the inputs of some results unread again, unless a branch other than the gather has read them."""
        for take in [take for operation in operations for take in operation._takes]:
            if take.returned or take.reader not in (None, gather):
                continue

            step = take.entry["step"]
            self._unseen[step] = take
            if take.entry["kind"] == "input" and self._execution.adopt(f"unread {step}", True):
                self._return(take)

    def _return(self, take: Take) -> None:
        take.returned = True
        del self._unseen[take.entry["step"]]
        self._execution.unread.append(take.entry)
        self._execution.unread.sort(key=itemgetter("step"))
        self._returned.append(take.entry)

    def offer_returned(self) -> None:
        """Is called when all code waits. Until then, the code may still read the result that it has cancelled."""
        if not self._returned:
            return

        execution = self._execution
        types, self._returned = {entry["type"] for entry in self._returned}, []
        for id in [id for id, waiting in execution.open.items() if types.intersection(waiting.types)]:
            execution.take_unread(id)

    def end(self, restarts: bool) -> None:
        """Reports what the workflow leaves unread. A restart keeps the inputs."""
        for take in list(self._unseen.values()):
            if take.entry["kind"] == "input":
                self._return(take)

        counts = Counter(take.name for take in self._unseen.values())
        if not restarts:
            counts.update(self._execution.count_unread())
        if counts:
            self._execution.warn("workflow.unread", dict(counts))
