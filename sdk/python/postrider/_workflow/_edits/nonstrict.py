"""Keeps a run that began in an app that was not strict, before 0.7.0, from acting on other values than it would have."""

from typing import Any

from ..._agents.tool import ModelArguments, Request, Tools
from ..._base import json as _json
from ..._base.json import Object
from ..._values import normalized as _normalized, validators as _validators
from ..gathers import Gathers
from ..journal import Journal
from ..scheduler import Operation

ACCEPT = "strict"  # the name for ctx.changed with which the code accepts the values as they are


class NonStrict:
    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self.applies = False
        self.accepted = False
        self._read: str | None = None  # a value that the code has got, and that the old SDK would have normalized
        self._is_old_entry = False
        self._failed: list[Operation[Any]] = []  # the gathers that were failing after the old SDK's last entry

    def begin(self, entry: Object, is_strict: bool) -> None:
        self._is_old_entry = not is_strict
        if entry["kind"] == "start":
            self.applies = not is_strict

    def note_failures(self, gathers: Gathers) -> None:
        if self._is_old_entry:
            self._failed = [gather.operation for gather in gathers.failing()]

    def keeps_approvals(self, gathers: Gathers) -> bool:
        """Reports whether each failing gather is one whose branches the old SDK has left running, with their approvals."""
        if not self._failed or gathers.no_approvals or gathers.interrupted():
            return False
        return all(gather.operation in self._failed for gather in gathers.failing())

    def note_read(self, hint: Any, value: Any, path: str) -> None:
        if self.applies and self._read is None and not self._journal.legacy:
            self._read = _normalized.find(hint, value, path)

    def in_command(self, data: Any) -> str | None:
        return _normalized.find(Any, data, "data") if self.applies and self._journal.live else None

    def in_effect(self, field: str, arguments: Any) -> str | None:
        """A command's data is its last argument. No validator reads a message."""
        return self.in_command(arguments[-1]) if field == "commands" else None

    def in_call(self, tools: Tools, request: Request) -> str | None:
        """Returns the path of an argument that the old SDK would have changed."""
        tool, arguments = tools.named(request.name), request.arguments
        if not self.applies or tool is None or isinstance(arguments, ModelArguments):
            return None
        if not self._journal.live:
            if self._journal.legacy:  # whose calls still have no notes
                return None
            try:
                tools.encode(request)
            except TypeError:
                return f"an argument of {request.name}"

        named = arguments.items() if isinstance(arguments, dict) else [("arguments", arguments)]
        return next(
            filter(None, (_normalized.find(Any, value, f"{request.name}: {name}") for name, value in named)), None
        )

    def refusal(self, path: str | None) -> str | None:
        """Returns the error for an action of a live entry. path is what one of the methods above has found in it."""
        if not self._journal.live or self.accepted or not (path := path or self._read):
            return None
        return (
            f"the run began in an app that was not strict, whose validators would have changed {path}; put the SDK of "
            f'0.6.0 back, pass the right value, or accept this one with ctx.changed("{ACCEPT}"), then resume the run'
        )

    def stored_effect(self, effect: Object, name: str, checksum: str) -> Object:
        """Returns a replayed undo's effect as it is stored, because its notes follow the rules of the SDK that wrote it."""
        if self.applies and not self._journal.live:
            for undo in (self._journal.leftover or {}).get("undo", ()):
                if (undo["name"], undo["checksum"]) == (name, checksum):
                    return dict(_json.copy(undo["effect"]))
        return effect

    def warning(self, tools: Tools) -> str | None:
        """Says why the run may pause. A check cannot see the calls that it has yet to make."""
        if not self.applies or self.accepted:
            return None

        hints = [hint for agent in tools.agents.values() for hint in agent.hints()]
        for tool in tools.by_name.values():
            hints += [tool.result, *(field.hint for field in tool.parameters.values())]
        if self._read is None and all(map(_validators.is_plain, hints)):
            return None
        return (
            "the run began in an app that was not strict, and pauses before it acts on a value that a validator would have "
            "changed again, or aborts if it is unattended; let it end before you upgrade the SDK"
        )
