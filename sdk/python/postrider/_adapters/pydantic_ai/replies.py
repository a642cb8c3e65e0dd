"""Decides whether a reply that Pydantic AI has read is complete."""

from pydantic_ai.messages import ModelResponse
from pydantic_ai.models import StreamedResponse

from ..failures import BrokenStream, check_reason

_CUTS = ("length", "content_filter")


def checked_reply(reply: ModelResponse) -> ModelResponse:
    """Returns a reply, unless its finish reason says that it is not whole."""
    raw = (reply.provider_details or {}).get("finish_reason")
    reason = reply.finish_reason if reply.finish_reason in _CUTS else raw or reply.finish_reason
    if reason is not None:
        check_reason(str(reason), bool(reply.tool_calls), reply.finish_reason == "error" or reply.state == "incomplete")
    return reply


def complete_reply(stream: StreamedResponse) -> ModelResponse:
    reply = stream.get()
    if reply.finish_reason in _CUTS or "finish_reason" in (reply.provider_details or {}):
        return checked_reply(reply)

    # For Chat Completions, the library makes up a missing reason. Its models for tests have no reason and no ID.
    finished = getattr(stream, "_has_finish_reason", reply.finish_reason or not reply.provider_response_id)
    if not finished or reply.state == "incomplete":
        raise BrokenStream
    return checked_reply(reply)
