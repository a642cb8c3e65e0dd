"""Carries the result of a tool of Pydantic AI as JSON."""

from __future__ import annotations

import json
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import ToolReturn

_RETURN = TypeAdapter(ToolReturn)
_FULL_RETURN = "postrider/tool_return"


def dump(result: Any) -> Any:
    if isinstance(result, ToolReturn):
        return {_FULL_RETURN: _RETURN.dump_python(result, mode="json", by_alias=True)}
    return _RETURN.dump_python(ToolReturn(result), mode="json", by_alias=True)["return_value"]


def load(data: Any) -> Any:
    full = data.get(_FULL_RETURN) if isinstance(data, dict) else None
    restored = _RETURN.validate_json(json.dumps(full or {"return_value": data}))
    return restored if full else restored.return_value
