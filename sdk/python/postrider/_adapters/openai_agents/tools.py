"""The function tools of the OpenAI Agents SDK: as tools of the app, and as calls in a workflow."""

import contextlib
import functools
import json
from typing import Any

import agents
from agents import FunctionTool
from agents.function_schema import function_schema
from agents.tool_context import ToolContext
from pydantic import TypeAdapter
from pydantic_core import to_jsonable_python

from ..._agents.tool import Call
from ..._base.errors import Failure
from ..._base.json import Object
from ..._values import notes as _notes
from ..._values.validators import is_plain
from ..failures import raised_by_tool
from ..framework import resolved
from ..tools import RESULT, FrameworkTool, Options, Source
from .files import with_references
from .run import current_run

_NOTE = "postrider/note"  # a key beside a tool's result

to_json = functools.partial(to_jsonable_python, fallback=str, inf_nan_mode="strings", bytes_mode="base64")


@functools.lru_cache(maxsize=1024)
def _schema(function: Any) -> Any:
    return function_schema(function, name_override="arguments", use_docstring_info=False, strict_json_schema=False)


@functools.lru_cache(maxsize=1024)
def _result_type(function: Any) -> TypeAdapter[Any]:
    with contextlib.suppress(Exception):
        return TypeAdapter(_schema(function).return_annotation)
    return TypeAdapter(Any)


def source_of(tool: FunctionTool) -> Source:
    function = getattr(tool, "__wrapped__", tool.on_invoke_tool)
    takes_context = function is tool.on_invoke_tool or _schema(function).takes_context
    on_error = None if tool._use_default_failure_error_function else tool._failure_error_function
    return Source(
        tool.name,
        function,
        tool.description,
        tool.params_json_schema,
        bool(tool.needs_approval),
        takes_context,
        on_error,
    )


def unwrapped(context: Any) -> Any:
    return context.context if isinstance(context, agents.RunContextWrapper) else context


def _validate(tool: FunctionTool, text: str) -> Any:
    """Returns the function's arguments without the context, or raises ValueError."""
    if not isinstance(json.loads(text), dict):
        raise ValueError("expected an object")
    if not hasattr(tool, "__wrapped__"):
        return [text], {}
    schema = _schema(tool.__wrapped__)
    return schema.to_call_args(schema.params_pydantic_model.model_validate_json(text))


class Tool(FrameworkTool):
    def __init__(self, tool: FunctionTool, options: Options) -> None:
        super().__init__(source_of(tool), options)
        self._tool = tool

    def prepare(self, arguments: Object, context: Any, call: Call, sent: Object) -> tuple[Any, list[Any], Object]:
        args, kwargs = _validate(self._tool, text := json.dumps(arguments))
        ctx = ToolContext(context, tool_name=self.name, tool_call_id=call.key, tool_arguments=text)
        return ctx, [ctx, *args] if self.source.takes_context else args, kwargs

    def dump(self, result: Any) -> Any:
        return to_json(with_references(result, self.files))

    def dump_for_app(self, result: Any) -> Any:
        """It adds the note with which the workflow restores instances without their validators."""
        result = with_references(result, self.files)
        with contextlib.suppress(Exception):  # the framework knows more types than the SDK
            if not is_plain(hint := _schema(self.source.function).return_annotation):
                data, note = self.rules.result(hint, result, self.name)
                if _notes.has(note, "instance") or "instances" in note:
                    return {RESULT: data, _NOTE: note}
        return to_json(result)


async def invoke(tool: FunctionTool, declared: Any, ctx: ToolContext[Any], text: str) -> Any:
    """Takes the place of a tool's function in a workflow. declared is None if that function is workflow code."""
    run, source, text = current_run(), source_of(tool), text or "{}"
    try:
        args, kwargs = _validate(tool, text)
    except ValueError as error:
        return f"invalid arguments: {error}"

    if declared is None:
        args = [ctx, *args] if source.takes_context else args
        try:
            return await run.guard(lambda: resolved(source.function(*args, **kwargs)))
        except Exception as error:  # the function may have made calls
            run.stop(error)

    is_typed = not is_plain(declared.result)  # a function with @app.tool
    try:
        how = {"typed": is_typed, "confirmed": run.options.confirms(source)}
        result = await run.call(declared, json.loads(text), ctx.context, ctx.usage, None, **how)
    except Failure as failure:
        raised = raised_by_tool(failure)
        if tool._use_default_failure_error_function:
            return agents.default_tool_error_function(ctx, raised) if raised else f"error: {failure}"
        if raised or tool._failure_error_function is None:  # that function has seen an exception already
            run.stop(raised or failure)
        return await resolved(tool._failure_error_function(ctx, failure))

    if is_typed:
        return result
    with contextlib.suppress(ValueError):
        if isinstance(result, dict) and result.keys() == {RESULT, _NOTE}:
            result, note = result[RESULT], result[_NOTE]
            return declared.rules.reader.read(_schema(source.function).return_annotation, result, "result", note)
        if to_json(typed := _result_type(source.function).validate_json(json.dumps(result))) == result:
            return typed
    return result
