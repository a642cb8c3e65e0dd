"""Records the model requests of Pydantic AI, including streamed ones."""

import asyncio
import contextlib
import copy
import functools
import json
from collections.abc import AsyncIterable, AsyncIterator, Callable, Collection, Iterator
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai.messages import (
    FinalResultEvent,
    ModelResponse,
    PartDeltaEvent,
    PartEndEvent,
    PartStartEvent,
    TextPart,
    TextPartDelta,
)
from pydantic_ai.models import CompletedStreamedResponse, Model, StreamedResponse
from pydantic_ai.models.instrumented import InstrumentationSettings, InstrumentedModel
from pydantic_ai.models.wrapper import WrapperModel

from .. import streams as _streams
from ..framework import AgentRun
from ..tools import refusal
from .files import LoadingModel
from .replies import checked_reply, complete_reply

_RESPONSE = TypeAdapter(ModelResponse)
_MODEL_EVENTS = (PartStartEvent, PartDeltaEvent, PartEndEvent, FinalResultEvent)

# For each client's ID, this has its max_retries before each request in flight.
_client_retries: dict[int, list[int]] = {}


class RecordedModel(WrapperModel):
    def __init__(
        self, model: Model, run: AgentRun, event_handler: Any, tracing: InstrumentationSettings | None
    ) -> None:
        super().__init__(model)
        self._run, self._event_handler = run, event_handler

        loading = LoadingModel(model, run.options.files)
        self._sender = loading if tracing is None else InstrumentedModel(loading, tracing)  # so spans have no files

    async def request(self, messages: Any, model_settings: Any, model_request_parameters: Any) -> ModelResponse:
        refuse_native(model_request_parameters.native_tools)

        async def send() -> ModelResponse:
            with _without_retries(self.wrapped, model_settings) as settings:
                return checked_reply(await self._sender.request(messages, settings, model_request_parameters))

        reply = await self._run.request("model_request", send, functools.partial(_RESPONSE.dump_python, mode="json"))
        return self._read(reply)

    @contextlib.asynccontextmanager
    async def request_stream(
        self, messages: Any, model_settings: Any, model_request_parameters: Any, run_context: Any = None
    ) -> AsyncIterator[StreamedResponse]:
        refuse_native(model_request_parameters.native_tools)

        async def read(attempt: _streams.Attempt) -> Any:
            with _without_retries(self.wrapped, model_settings) as settings:
                request = self._sender.request_stream(messages, settings, model_request_parameters, run_context)
                async with request as stream, _feeding(self._event_handler, run_context) as feed:
                    async for event in stream:
                        feed(event)
                        await attempt.deliver(_text(event), event)
                    reply = _RESPONSE.dump_python(complete_reply(stream), mode="json")

            return {"reply": reply, "output_mode": stream.model_request_parameters.output_mode}

        # Only the model that has answered knows the output mode, and a model with fallbacks has several.
        recorded = await _streams.record(self._run, read)
        parameters = model_request_parameters.with_default_output_mode(recorded["output_mode"])
        response = self._read(recorded["reply"])
        yield CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=True)

    def _read(self, reply: Any) -> ModelResponse:
        response = _RESPONSE.validate_json(json.dumps(reply))
        self._run.genuine_calls |= {call.tool_call_id for call in response.tool_calls}
        self._run.count(response.usage.input_tokens, response.usage.output_tokens)
        return response


async def pass_other_events(run: AgentRun, handler: Any, ctx: Any, events: AsyncIterable[Any]) -> None:
    """Stands in for an event_stream_handler in the workflow. That handler has had the model's events already."""

    async def handle(event: Any) -> None:
        async with _feeding(handler, ctx) as feed:
            feed(event)

    async for event in events:
        if not isinstance(event, _MODEL_EVENTS):
            await run.record("event_stream_handler", functools.partial(handle, event), lambda _: None)


@contextlib.asynccontextmanager
async def _feeding(handler: Any, ctx: Any) -> AsyncIterator[Callable[[Any], None]]:
    """Yields a function that passes an event to an event_stream_handler, whose errors do not affect the request."""
    if handler is None:
        yield lambda event: None
        return
    queue: asyncio.Queue[Any] = asyncio.Queue()

    async def events() -> AsyncIterator[Any]:
        while (event := await queue.get()) is not None:
            yield event

    task = asyncio.ensure_future(handler(ctx, events()))
    try:
        yield lambda event: queue.put_nowait(copy.deepcopy(event))
    finally:
        queue.put_nowait(None)
        await _streams.handled(task)


def _text(event: Any) -> str:
    if isinstance(event, PartStartEvent) and isinstance(event.part, TextPart):
        return event.part.content
    if isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta):
        return event.delta.content_delta
    return ""


def refuse_native(tools: Collection[Any]) -> None:
    for tool in tools:
        if not getattr(tool, "optional", False):
            raise refusal(f"the provider's tool {type(tool).__name__}", "make that request inside a tool of your own")


@contextlib.contextmanager
def _without_retries(model: Model, settings: Any) -> Iterator[Any]:
    """Yields the settings for a single attempt, because the workflow retries with durable timers.

    Requests may overlap, so the last one restores a client's own setting.
    """
    members = getattr(model, "models", [model])
    if _needs_retry_setting(members, settings):
        settings = {**(settings or {}), "max_retries": 0}

    clients: list[Any] = [c for member in members if hasattr(c := getattr(member, "client", None), "max_retries")]
    for client in clients:
        _client_retries.setdefault(id(client), []).append(client.max_retries)
        client.max_retries = 0

    try:
        yield settings
    finally:
        for client in clients:
            client.max_retries = _client_retries[id(client)].pop()
            if not _client_retries[id(client)]:
                del _client_retries[id(client)]


def _needs_retry_setting(members: list[Model], settings: Any) -> bool:
    """A request's max_retries overrides its client's, and is the only way to change that of Google's client."""
    if any("max_retries" in getattr(member, "unsupported_settings", ()) for member in members):
        return False  # the library would warn, or fall back to another model

    is_set = any("max_retries" in (given or {}) for given in [settings, *(member.settings for member in members)])
    return is_set or any(type(getattr(m, "client", None)).__module__.startswith("google.genai") for m in members)
