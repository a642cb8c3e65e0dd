"""The data that the web app and the node's app share."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from postrider import Files

# One command or answer can have 256 KiB. That must hold PAGE_BYTES and a new message, at up to 6 bytes a character.
MAX_TEXT = 10_000
PAGE_BYTES = 180_000
TURN_BYTES = 150_000
MAX_FILES = 10  # in a message, and in a request to the model

FILES = Files("data/files")
DRAFTS = Path("data/drafts")  # for each running turn, the text that the model is writing


@dataclass
class Attachment:
    name: str
    ref: str  # from FILES.save


@dataclass
class Part:
    """A text of the model, or a call of a tool."""

    text: str  # for a call, its result
    tool: str | None = None
    arguments: str = ""  # JSON


@dataclass
class Turn:
    """A message and its answer."""

    run: str  # of the workflow turn
    text: str
    files: list[Attachment] = field(default_factory=list)
    parts: list[Part] = field(default_factory=list)
    ended: bool = False
    note: str = ""  # why the turn has ended without a complete answer


def size(turn: Turn) -> int:
    return len(json.dumps(asdict(turn), ensure_ascii=False).encode())


def fitting(turns: list[Turn], limit: int) -> int:
    """Returns how many of the first turns fit into a number of bytes."""
    for count, turn in enumerate(turns):
        limit -= size(turn)
        if limit < 0:
            return count
    return len(turns)


def latest(turns: list[Turn], limit: int) -> list[Turn]:
    """Returns the last turns that fit into a number of bytes."""
    return turns[len(turns) - fitting(turns[::-1], limit) :]


def shorten(turn: Turn) -> None:
    """Cuts the longest texts of a turn until it has at most TURN_BYTES."""
    while size(turn) > TURN_BYTES:
        part = max(turn.parts, key=lambda part: len(part.text) + len(part.arguments))
        if len(part.text) + len(part.arguments) < 200:
            del turn.parts[0]
        elif len(part.arguments) > len(part.text):
            part.arguments = "{}"
        else:
            part.text = part.text[: len(part.text) * 9 // 10] + " [cut]"
