"""A workflow's stored state. docs/reference/sdk.md describes its format, which both SDKs share."""

from __future__ import annotations

from typing import Any

from ._errors import Stuck
from ._json import Object

VERSION_KEY = "postrider_journal"
VERSION = 4


class Journal:
    """The entries of a run, and the position within the entry that is being replayed or written."""

    def __init__(self, state: Any, original_name: str | None = None) -> None:
        if state is None:
            state = {VERSION_KEY: VERSION, "journal": [], "original_name": original_name}
        if not isinstance(state, dict) or VERSION_KEY not in state:
            raise Stuck("the run's state is not the journal of a workflow; it was written by another kind of agent")
        if state[VERSION_KEY] not in range(1, VERSION + 1):
            raise Stuck(f"the run's journal has version {state[VERSION_KEY]}; update this SDK with postrider sdk")

        self.entries: list[Object] = list(state["journal"])
        self.changes: list[str] = state.get("changed", [])
        self.next: Object | None = state.get("next")  # an entry that is committed, but not yet applied

        upgraded = state[VERSION_KEY] < 4
        self.original_name: str | None = original_name if upgraded else state.get("original_name")
        inherited = self.entries[: None if upgraded else state.get("inherited", 0)]
        self._inherited = {id(entry): entry for entry in inherited}

        # A replay begins at the latest abort, because the code before it has been given up.
        starts = [(i, e) for i, e in enumerate([*self.entries, self.next]) if e and e["kind"] in ("start", "abort")]
        index, start = starts[-1] if starts else (0, {})
        self.started, self.aborted = bool(start), start.get("kind") == "abort"
        self.first = index if self.aborted else 0
        self.asker: Object | None = start.get("asker")

        self.ended = "outcome" in state
        self.leftover: Object | None = None  # what an abort must finish, if that is known
        if state[VERSION_KEY] > 1 and not self.ended and not self.aborted:
            self.leftover = {"undo": state.get("undo", []), "open": state.get("open", [])}

        self.entry: Object = {}
        self.live = False
        self._position = 0

    def begin(self, entry: Object, live: bool) -> None:
        self.entry, self.live, self._position = entry, live, 0
        if live:
            self.entries.append(entry)

    @property
    def legacy(self) -> bool:
        """Whether the entry is older than version 4. The code must get the values that it got then, even wrong ones."""
        return id(self.entry) in self._inherited

    @property
    def expected(self) -> str | None:
        """The entry's next recorded operation."""
        recorded: list[str] = self.entry.get("ops", [])
        return recorded[self._position] if self._position < len(recorded) else None

    def record(self, operation: str) -> str | None:
        """Records an operation and returns its ID. In a replay, it returns None if another operation was recorded."""
        if self.live:
            self.entry.setdefault("ops", []).append(operation)
        elif operation != self.expected:
            return None

        self._position += 1
        return f"{self.entry['tag']}.{self._position - 1}"

    def decide(self, operation: str, wanted: bool) -> bool:
        """Reports whether the SDK adds an operation of its own. A replay follows the entry, whose rules may be older."""
        return wanted if self.live else operation == self.expected

    def failed_checksum(self, tool: str) -> str | None:
        """Returns the checksum of the next recorded operation if that is a failed call of a tool.

        Such a call has not acted, so the code may correct the arguments of an undo before the run is resumed.
        """
        call, _, checksum = (self.expected or "").rpartition(" ")
        id = f"{self.entry['tag']}.{self._position}"
        results = (entry for entry in reversed(self.entries) if entry.get("op") == id)
        return checksum if call == f"call {tool}" and next(results, {}).get("status") in ("error", "rejected") else None

    def mismatch(self, where: str, action: str) -> Stuck:
        """Describes a difference between the code at a source line and the entry that is being replayed."""
        recorded = "nothing more" if self.expected is None else f'"{self.expected}"'
        return Stuck(
            f"the code does not match the run's journal: {where} now {action}, but step {self.entry['step']} recorded "
            f"{recorded}; restore the old code or guard the change with ctx.changed, then resume the run"
        )

    def state(self, **status: Any) -> Object:
        """Returns the state to store. The status comes first, so that people see it."""
        optional = {**status, "changed": self.changes, "next": self.next, "original_name": self.original_name}
        optional["inherited"] = self._inherited and sum(id(entry) in self._inherited for entry in self.entries)
        return {
            VERSION_KEY: VERSION,
            **{key: value for key, value in optional.items() if value},
            "journal": list(self.entries),
        }
