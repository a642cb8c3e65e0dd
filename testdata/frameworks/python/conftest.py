"""A local model server, at which every client of the tests points."""

import json
import os
import re
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from postrider import App, Sim


class Scene:
    """An app and its model. A reply is a status, a text, or arguments by tool. The model then repeats the last message.

    A reply can be paired with a fault: the error of a status, or how a stream ends. That is "cut", "half", "length", an
    error, or a function that the server calls before the end.
    """

    def __init__(self):
        self.app, self.replies, self.requests = App(), [], []
        self.clients = set()

    def run(self, body, *replies, unattended=False, concurrent=False, **fakes):
        @self.app.workflow(unattended=unattended, concurrent=concurrent)
        async def support(ctx, prompt: str):
            return await body(ctx)

        return self.start(self.app, *replies, **fakes)

    def start(self, app, *replies, **fakes):
        self.replies += replies
        sim = Sim(app, **fakes)
        sim.send("support", "r", "start", "hello")
        return sim


def chat_completion(text, calls):
    calls = [{"id": uuid.uuid4().hex, "type": "function", "function": call} for call in calls]
    message = {"role": "assistant", "content": text, "tool_calls": calls}
    choice = {"index": 0, "message": message, "finish_reason": "tool_calls" if calls else "stop"}
    return {"object": "chat.completion", "created": 1, "choices": [choice]}


def response(text, calls):
    content = [{"type": "output_text", "text": text, "annotations": []}]
    message = {"type": "message", "role": "assistant", "status": "completed", "content": content}
    items = [{"type": "function_call", "call_id": uuid.uuid4().hex, **call} for call in calls] or [message]
    items.insert(0, {"type": "reasoning", "summary": [], "encrypted_content": "thoughts"})
    output = [{"id": uuid.uuid4().hex, **item} for item in items]
    return {"object": "response", "created_at": 1, "status": "completed", "output": output}


def chat_events(reply, fault):
    def chunk(reason=None, **delta):
        return {
            **reply,
            "object": "chat.completion.chunk",
            "choices": [{"index": 0, "delta": delta, "finish_reason": reason}],
        }

    (choice,) = reply["choices"]
    for word in re.findall(r"\S+\s*", choice["message"]["content"] or ""):
        yield chunk(content=word)
    for index, call in enumerate(choice["message"]["tool_calls"]):
        yield chunk(tool_calls=[{"index": index, **call}])
    yield (
        {"error": fault} if isinstance(fault, dict) else chunk(fault if fault == "length" else choice["finish_reason"])
    )


def response_events(reply, fault):
    def event(kind, **fields):
        return {"type": f"response.{kind}", "sequence_number": 0, **fields}

    yield event("created", response={**reply, "status": "in_progress", "output": []})
    for index, item in enumerate(reply["output"]):
        yield event("output_item.added", output_index=index, item={**item, "content": []})
        for word in re.findall(r"\S+\s*", item["content"][0]["text"] if "content" in item else ""):
            yield event("output_text.delta", output_index=index, content_index=0, item_id=item["id"], delta=word)
        yield event("output_item.done", output_index=index, item=item)

    if isinstance(fault, dict):
        reply = {**reply, "status": "failed", "error": fault}
    elif fault == "length":
        reply = {**reply, "status": "incomplete", "incomplete_details": {"reason": "max_output_tokens"}}
    yield event(reply["status"], response=reply)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # so that clients keep their connections
    wbufsize = -1

    def do_POST(self):
        scene, request = self.server.scene, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        scene.requests.append(request)
        scene.clients.add(self.client_address)
        last = (request.get("messages") or request["input"])[-1]
        reply = scene.replies.pop(0) if scene.replies else str(last.get("content") or last["output"])
        if reply is None:  # no answer, until the client gives up
            self.connection.settimeout(20)
            self.rfile.read()
            return

        reply, fault = reply if isinstance(reply, tuple) else (reply, None)
        calls = [{"name": k, "arguments": json.dumps(v)} for k, v in reply.items()] if isinstance(reply, dict) else []
        fields = (chat_completion if "messages" in request else response)(None if calls else reply, calls)
        fields.update(id=uuid.uuid4().hex, model=request["model"], instructions=request.get("instructions"))
        if request.get("stream") and not isinstance(reply, int):
            return self.stream([*(chat_events if "messages" in request else response_events)(fields, fault)], fault)

        body = json.dumps({"error": fault} if fault else fields).encode()
        self.send_response_only(reply if isinstance(reply, int) else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def stream(self, events, fault):
        self.send_response_only(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Connection", "close")
        self.end_headers()

        *lines, last = (f"data: {json.dumps(event)}\n\n".encode() for event in events)
        self.wfile.writelines(lines)
        self.wfile.flush()
        if callable(fault):
            fault()
        if fault != "cut":
            self.wfile.write(last[:20] + b"\n\n" if fault == "half" else last)


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ.update(
    OPENAI_BASE_URL=f"http://127.0.0.1:{server.server_port}/v1",
    OPENAI_API_KEY="secret-key",
    OPENAI_AGENTS_DISABLE_TRACING="1",
    PYDANTIC_AI_NO_VERSION_CHECK="1",
)


@pytest.fixture
def scene():
    server.scene = Scene()
    return server.scene
