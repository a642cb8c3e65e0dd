"""The runs of a Sim, with their queues and what they have produced."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from ._json import Object


class Event(NamedTuple):
    run: str
    type: str
    data: Any


class Message(NamedTuple):
    topic: str
    payload: Any


class Command(NamedTuple):
    agent: str
    run: str
    type: str
    data: Any


class DeadLetter(NamedTuple):
    run: str
    type: str
    error: str


@dataclass
class Run:
    node: str
    name: str
    agent: str
    state: Any = None
    step: int = 0
    status: str = "idle"
    error: str = ""
    broken: bool = False  # the deployed code cannot load the state
    continues: bool = False
    cancellable: bool = False
    cancellation: Object | None = None
    inbox: deque[Input] = field(default_factory=deque)
    commands: dict[str, list[Input]] = field(default_factory=dict)  # by their IDs
    calls: list[Call] = field(default_factory=list)  # unfinished

    def catch_up_position(self, new: Input) -> int:
        """Returns the place of the first overdue timer that a message or a command passes. Neither passes its own kind."""
        position = len(self.inbox)
        for i in reversed(range(position)):
            old = self.inbox[i]
            if old.fields["source"] == "timer":
                if old.pending and (new.topic or self.awaits_forwarded(old)):
                    position = i
            elif old.topic if new.topic else "from" in old.fields:
                break
        return position

    def awaits_forwarded(self, input: Input) -> bool:
        """Reports whether an input is a timer that waits, after a start, for handlers to pass queued messages on."""
        receives = self.cancellable and any(wait.startswith("receive ") for wait in self.state.get("waiting", []))
        return input.pending and input.fields["source"] == "timer" and (input.follows_forwarded or receives)


@dataclass(eq=False)
class Input:
    agent: str  # NAME or NAME@NODE
    run: str
    fields: Object
    expires: datetime | None = None
    pending: bool = True
    topic: str = ""  # of a message
    follows_forwarded: bool = False  # its agent, or the one whose command caused it, has a subscription
    arrived: datetime = field(init=False)  # a timer or a tick arrives when it is due, even at a stopped node


@dataclass(eq=False)
class Call:
    run: Run
    fields: Object
    key: str
    status: str  # awaiting_approval, pending, uncertain or done
