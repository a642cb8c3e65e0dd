"""A model that follows a script, so that the example runs without a key."""

import asyncio
import json
import re
from collections.abc import AsyncIterator

from pydantic_ai import BinaryContent, ModelMessage, ToolReturnPart, UserPromptPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel

HELP = 'I follow a script. Try "Refund 20 euros for order A1", the same with 80 euros, "Tell me a story", or a PDF.'
STORY = " ".join(f"On day {day}, the rider carried the mail one town further." for day in range(1, 31))


async def respond(messages: list[ModelMessage], info: AgentInfo) -> AsyncIterator[str | DeltaToolCalls]:
    last = messages[-1].parts[-1]
    content = last.content if isinstance(last, UserPromptPart) else []
    question = " ".join(item for item in content if isinstance(item, str))
    sizes = [len(item.data) for item in content if isinstance(item, BinaryContent)]

    if match := re.search(r"refund (\d{1,9}) euros for order (\w+)", question, re.IGNORECASE):
        yield {0: DeltaToolCall("refund", json.dumps({"order": match[2], "euros": int(match[1])}))}
        return

    if isinstance(last, ToolReturnPart):
        answer = "The money is on its way." if last.outcome == "success" else "I have not refunded anything."
    elif sizes:
        answer = f"I have received {sum(sizes):,} bytes of PDF."
    else:
        answer = STORY if "story" in question.lower() else HELP

    for word in re.findall(r"\S+\s*", answer):
        await asyncio.sleep(0.04)
        yield word


model = FunctionModel(stream_function=respond)
