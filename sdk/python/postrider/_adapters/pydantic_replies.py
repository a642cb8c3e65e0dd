"""Decides whether a reply that Pydantic AI has read is complete."""

from __future__ import annotations

from pydantic_ai.messages import ModelResponse
from pydantic_ai.models import StreamedResponse

from .failures import BrokenStream, incomplete_reply


def complete_reply(stream: StreamedResponse) -> ModelResponse:
    reply = stream.get()
    if reply.finish_reason in ("length", "content_filter"):
        if reply.tool_calls:
            raise incomplete_reply()
        return reply

    # For Chat Completions, the library makes up a missing reason. Its models for tests have no reason and no ID.
    has_reason = reply.finish_reason or "finish_reason" in (reply.provider_details or {})
    finished = getattr(stream, "_has_finish_reason", has_reason or not reply.provider_response_id)
    if not finished or reply.state == "incomplete" or reply.finish_reason == "error":
        raise BrokenStream
    return reply
