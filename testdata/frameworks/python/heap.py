"""What the Python apps of BenchmarkFrameworkHeap share. On SIGUSR2, a process reports its heap in the file heap-PID."""

import asyncio
import gc
import os
import signal
import sys
import tracemalloc
from pathlib import Path

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor, SpanExporter, SpanExportResult

from postrider import App, Files

app = App()
URL = os.environ["MODEL_URL"]
OPTIONS = {
    "approve": ["refund"],
    "user_approvals": True,
    "files": Files("files"),
    "tracing": True,
    "on_stream": lambda chunk: None,
    "model_concurrency": 4 if os.environ["CONCURRENT"] == "true" else None,
}


class Discard(SpanExporter):
    def export(self, spans):
        return SpanExportResult.SUCCESS


def pay() -> str:
    return "paid"


def refund() -> str:
    return "refunded"


def order() -> str:
    return "ordered"


def report(*_):
    """Writes the bytes that were allocated since the first report and are still in use, and then their top lines."""
    tracemalloc.start()
    sys._clear_internal_caches()  # the interpreter keeps the last 4,096 names of attributes
    while gc.collect():
        pass

    own = [tracemalloc.Filter(False, name) for name in (__file__, tracemalloc.__file__)]
    lines = tracemalloc.take_snapshot().filter_traces(own).statistics("lineno")
    path = Path(f"heap-{os.getpid()}")
    path.with_suffix(".tmp").write_text("\n".join(map(str, [sum(line.size for line in lines), *lines[:10]])))
    path.with_suffix(".tmp").rename(path)


def serve(ask):
    """ask gets the prompt, whether to stream, and a function that takes the function that stops the agent."""

    @app.workflow(concurrent=os.environ["CONCURRENT"] == "true")
    async def chat(ctx, prompt: str):
        async def stop(cancel):
            await ctx.receive("stop")
            cancel()

        tasks = []
        try:
            return await ask(
                prompt, os.environ["STREAMED"] == "true", lambda f: tasks.append(asyncio.create_task(stop(f)))
            )
        finally:
            for task in tasks:
                task.cancel()

    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(Discard()))
    trace.set_tracer_provider(provider)
    signal.signal(signal.SIGUSR2, report)
    app.main()
