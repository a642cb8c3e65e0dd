"""Carries the result of a tool of Pydantic AI as JSON."""

import json
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import ToolReturn

from ..._base.files import Files
from ..tools import APPROVAL, CONTEXT, RESULT
from .files import with_references

_RETURN = TypeAdapter(ToolReturn)
_FULL_RETURN = "postrider/tool_return"


def dump(result: Any, files: Files | None) -> Any:
    if files is not None:
        result = with_references(result, files)
    if isinstance(result, dict) and APPROVAL in result:  # it must not look like a request for an approval
        result = ToolReturn(result)

    if isinstance(result, ToolReturn):
        return {_FULL_RETURN: _RETURN.dump_python(result, mode="json", by_alias=True)}
    return _RETURN.dump_python(ToolReturn(result), mode="json", by_alias=True)["return_value"]


def approval_request(failure_data: Any) -> Any:
    """Returns the result of a tool that has raised ApprovalRequired, with the metadata and any changes of its Failure."""
    if isinstance(failure_data, dict) and CONTEXT in failure_data:
        return {**failure_data, RESULT: {APPROVAL: failure_data[RESULT]}}
    return {APPROVAL: failure_data}


def load(data: Any) -> Any:
    full = data.get(_FULL_RETURN) if isinstance(data, dict) else None
    restored = _RETURN.validate_json(json.dumps(full or {"return_value": data}))
    return restored if full else restored.return_value
