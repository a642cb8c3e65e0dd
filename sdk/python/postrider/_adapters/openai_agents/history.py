"""Completes the history of a streamed run of the OpenAI Agents SDK after result.cancel().

The library drops the unfinished turn, including the outputs of its calls. A model would make those calls again.
"""

import asyncio
import contextlib
import contextvars
import copy
from collections.abc import Iterator
from typing import Any

from agents import ItemHelpers
from openai.types.responses import ResponseFunctionToolCall

from ..._workflow.context import current

_NOT_PERFORMED = "error: the run was stopped, and this call was not performed"
_UNKNOWN = "error: the run was stopped, and the outcome of this call is unknown; do not repeat it"
_WITHHELD = "the call was performed, but the run was stopped before its output was checked"

_current: contextvars.ContextVar[Call | None] = contextvars.ContextVar("postrider.openai_call", default=None)


class Call:
    def __init__(self, tool: Any, text: str) -> None:
        self.output: Any = _UNKNOWN
        self._name, self._is_checked = f"{tool.name}({text})", bool(tool.tool_output_guardrails)
        self._inner: list[Call] = []  # the calls that an agent as a tool has made

        if (outer := _current.get()) is not None:
            outer._inner.append(self)

    def finish(self, output: Any) -> Any:
        self.output, self._inner = _WITHHELD if self._is_checked else output, []
        return output

    def outcome(self) -> Any:
        """An agent as a tool has no output after a stop, so this names the calls that it has made."""
        if not (made := [call for call in self._inner if call.outcome() is not _NOT_PERFORMED]):
            return self.output
        calls = "; ".join(call._name + ("" if self._is_checked else f" -> {call.outcome()}") for call in made)
        return f"error: the run was stopped after this tool had made these calls: {calls}"


class History:
    def __init__(self) -> None:
        self._reply: list[Any] = []
        self._calls: dict[str, Call] = {}  # the calls of the latest reply, by ID

    def note_reply(self, items: list[Any]) -> None:
        self._reply, self._calls = items, {}

    @contextlib.contextmanager
    def calling(self, tool: Any, call_id: str, text: str, is_workflow_code: bool) -> Iterator[Call]:
        """A call that has started returns despite a cancellation, unless it is workflow code."""
        call = self._calls[call_id] = Call(tool, text)
        outer = _current.set(call)
        try:
            yield call
        except asyncio.CancelledError:
            if call.output is _UNKNOWN and not is_workflow_code:
                call.output = _NOT_PERFORMED
            raise
        finally:
            _current.reset(outer)

    def complete(self, result: Any) -> None:
        original = result.to_input_list

        def to_input_list(**options: Any) -> list[Any]:
            items: list[Any] = original(**options)
            completed = items if result._cancel_mode == "none" else self._completed(items, result)
            return completed if len(completed) > len(items) and _may_complete() else items

        result.to_input_list = to_input_list

    def _completed(self, items: list[Any], result: Any) -> list[Any]:
        """Adds the last reply if its calls are missing, and an output for each call that has none."""
        made = {item["call_id"] for item in self._reply if item["type"] == "function_call"}
        if made and made.isdisjoint(getattr(item.raw_item, "call_id", None) for item in result.new_items):
            items = [*items, *copy.deepcopy(self._reply)]

        unanswered: dict[str, Any] = {}
        for item in items:
            if item.get("type") == "function_call":
                unanswered[item["call_id"]] = item
            elif item.get("type") == "function_call_output":
                unanswered.pop(item["call_id"], None)

        outputs = {call_id: call.outcome() for call_id, call in self._calls.items()}
        calls = [ResponseFunctionToolCall.construct(**item) for item in unanswered.values()]
        return items + [ItemHelpers.tool_call_output_item(c, outputs.get(c.call_id, _NOT_PERFORMED)) for c in calls]


def _may_complete() -> bool:
    """A run of an earlier release may have given the library's own list to a call, and its replay must do the same."""
    if (ctx := current()) is None:
        return True
    execution = ctx._execution
    return execution.journal.decide("complete history", True) and execution.record("complete history") is not None


def note_output(output: Any) -> None:
    """Keeps the output of the current call, in case the library does not return it."""
    if (call := _current.get()) is not None:
        call.finish(output)
