"""Records the model requests of the OpenAI Agents SDK, including streamed ones."""

import contextlib
import contextvars
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, cast

from agents import Model, ModelResponse, OpenAIChatCompletionsModel
from agents.models._retry_runtime import provider_managed_retries_disabled
from agents.models.chatcmpl_stream_handler import ChatCmplStreamHandler
from openai._models import construct_type
from openai.types.responses import Response, ResponseStreamEvent
from pydantic import TypeAdapter

from ..._base.json import Object
from .. import streams as _streams
from ..failures import BrokenStream, check_reason, incomplete_reply
from .files import with_files
from .run import Run, current_run
from .tracing import OpenAITracer

_RESPONSE = TypeAdapter(ModelResponse)
_PARAMETERS = ("system_instructions", "input", "model_settings", "tools", "output_schema", "handoffs", "tracing")
_KEPT_FIELDS = ("id", "object", "created_at", "model", "status", "output", "usage")  # the others repeat the prompt
_NO_USAGE = {
    "input_tokens": 0,
    "input_tokens_details": {"cached_tokens": 0},
    "output_tokens": 0,
    "output_tokens_details": {"reasoning_tokens": 0},
    "total_tokens": 0,
}

_reading = contextvars.ContextVar("postrider.reading_reply", default=False)


class RecordedModel(Model):
    def __init__(self, model: Model) -> None:
        self._model = model

    def get_default_model_settings(self) -> Any:
        return self._model.get_default_model_settings()

    def _get_request_settings(self, *args: Any, **kwargs: Any) -> Any:
        return self._model._get_request_settings(*args, **kwargs)

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        async def send(arguments: Object) -> Any:
            response = await self._model.get_response(**arguments)
            # The library sends the items back to the server, with exactly the fields that were set.
            return _RESPONSE.dump_python(response, mode="json", exclude_unset=True, by_alias=True, warnings=False)

        run = current_run()
        reply = await run.request("model_request", lambda: self._send(run, args, kwargs, send), lambda reply: reply)
        run.note_reply(reply)

        # Like the client, this tolerates an item that lacks a required field.
        response = _RESPONSE.validate_python({**reply, "output": []})
        response.output = Response.construct(output=reply["output"]).output
        return response

    async def stream_response(self, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async def read(attempt: _streams.Attempt, arguments: Object) -> Object:
            positional = [arguments.pop(name) for name in _PARAMETERS[: len(args)]]
            async with contextlib.aclosing(cast(Any, self._model.stream_response(*positional, **arguments))) as events:
                return await _read(events, attempt)

        run = current_run()
        recorded = await _streams.record(run, lambda at: self._send(run, args, kwargs, functools.partial(read, at)))
        run.note_reply(recorded["reply"])

        for number, (kind, fields) in enumerate(_events(recorded["reply"])):
            value = {"type": f"response.{kind}", "sequence_number": number, **fields}
            event: Any = construct_type(type_=ResponseStreamEvent, value=value)
            if kind == "completed" and recorded["end_turn"] is False:
                event = Model.with_turn_decision(event, end_turn=False)
            yield event

    async def _send(self, run: Run, args: Any, kwargs: Object, send: Callable[[Object], Awaitable[Object]]) -> Object:
        async def with_data(arguments: Object) -> Object:
            _check_chat_replies()
            _reading.set(True)
            with provider_managed_retries_disabled(True):  # their delays would occupy the process
                return await send({**arguments, "input": with_files(arguments["input"], run.options.files)})

        arguments = {**dict(zip(_PARAMETERS, args)), **kwargs}
        if isinstance(run.tracer, OpenAITracer):
            return await run.tracer.request(self._model, arguments, with_data)
        return await with_data(arguments)


async def _read(events: AsyncIterator[Any], attempt: _streams.Attempt) -> Object:
    """Returns the record of a complete stream."""
    items = []
    async for event in events:
        await attempt.deliver(event.delta if event.type == "response.output_text.delta" else "", event)
        control = getattr(event, "_agents_control", None)

        if event.type == "response.output_item.done":
            items.append(_dump(event.item))
        elif event.type in ("error", "response.error", "response.failed"):
            fields = _dump(getattr(event, "response", event))
            raise BrokenStream(fields.get("error") or fields)
        elif event.type == "response.incomplete" or getattr(control, "rejected", False):
            raise incomplete_reply()
        elif event.type == "response.completed":
            reply = {name: value for name, value in _dump(event.response).items() if name in _KEPT_FIELDS and value}
            reply = {"output": items, "usage": _NO_USAGE, **reply}  # without a usage, the request would not count
            return {"reply": reply, "end_turn": getattr(control, "end_turn", None)}
    raise BrokenStream


def _dump(value: Any) -> Any:
    return value.model_dump(mode="json", exclude_unset=True, by_alias=True, warnings=False)


@functools.cache
def _check_chat_replies() -> None:
    """The library drops the finish reason of Chat Completions, so a cut reply looks complete."""
    fetch = cast(Any, OpenAIChatCompletionsModel)._fetch_response
    handle = vars(ChatCmplStreamHandler)["handle_stream"].__func__

    async def fetch_response(*args: Any, **kwargs: Any) -> Any:
        response = await fetch(*args, **kwargs)
        if _reading.get() and (choices := getattr(response, "choices", None)):  # a stream has none
            _check_choice(choices[0])
        return response

    def handle_stream(cls: Any, response: Any, stream: Any, *args: Any, **kwargs: Any) -> Any:
        return handle(cls, response, _complete_chunks(stream) if _reading.get() else stream, *args, **kwargs)

    cast(Any, OpenAIChatCompletionsModel)._fetch_response = fetch_response
    cast(Any, ChatCmplStreamHandler).handle_stream = classmethod(handle_stream)


def _check_choice(choice: Any) -> None:
    if choice.finish_reason == "error" and (error := _reported_error(choice)):
        raise BrokenStream(error)
    check_reason(choice.finish_reason or "", bool(choice.message and choice.message.tool_calls))


async def _complete_chunks(chunks: AsyncIterator[Any]) -> AsyncIterator[Any]:
    reason, has_calls, has_text, error = None, False, False, {}
    async for chunk in chunks:
        for choice in chunk.choices or ():
            reason = choice.finish_reason or reason
            error.update(_reported_error(choice))
            has_calls |= bool(choice.delta and choice.delta.tool_calls)
            has_text |= bool(choice.delta and choice.delta.content)
        yield chunk

    if reason in (None, "error"):
        raise BrokenStream(error or (reason and {"message": "the stream has ended with the finish reason error"}))
    if (reason in ("length", "content_filter") and has_calls) or (reason == "length" and not has_text):
        raise incomplete_reply()


def _reported_error(choice: Any) -> Object:
    """Gateways such as OpenRouter add an error, or the provider's own finish reason, to the finish reason "error"."""
    error, native = getattr(choice, "error", None), getattr(choice, "native_finish_reason", None)
    named = {"message": f"the reply has ended with the finish reason {native}", "status": native} if native else {}
    return {**named, **(error if isinstance(error, dict) else {})}


def _events(reply: Object) -> Iterator[tuple[str, Object]]:
    """Rebuilds the events of a reply, with one delta for each text."""
    yield "created", {"response": {**reply, "status": "in_progress", "output": [], "usage": None}}

    for index, item in enumerate(reply["output"]):
        place = {"output_index": index, "item_id": item.get("id")}
        empty = {name: type(item[name])() for name in ("arguments", "content", "summary") if name in item}
        yield "output_item.added", {"output_index": index, "item": {**item, **empty}}

        for number, part in enumerate(item.get("summary") or ()):
            yield from _part_events(
                "reasoning_summary_part", "reasoning_summary_text", part, summary_index=number, **place
            )
        for number, part in enumerate(item.get("content") or ()):
            yield from _part_events("content_part", part["type"], part, content_index=number, **place)
        if item["type"] == "function_call":
            yield "function_call_arguments.delta", {**place, "delta": item["arguments"]}
            yield "function_call_arguments.done", {**place, "name": item["name"], "arguments": item["arguments"]}
        yield "output_item.done", {"output_index": index, "item": item}

    yield "completed", {"response": reply}


def _part_events(outer: str, inner: str, part: Object, **place: Any) -> Iterator[tuple[str, Object]]:
    name = "refusal" if "refusal" in part else "text"
    yield f"{outer}.added", {**place, "part": {**part, name: ""}}
    yield f"{inner}.delta", {**place, "delta": part.get(name, ""), "logprobs": []}
    yield f"{inner}.done", {**place, name: part.get(name, ""), "logprobs": []}
    yield f"{outer}.done", {**place, "part": part}
