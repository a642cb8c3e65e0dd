"""Makes the spans of a durable agent of the OpenAI Agents SDK.

The library's tracing stays off, because each replay would repeat its spans, and OpenAI's exporter would get them. A second
provider, which has only the app's own processors, makes the spans of model requests and calls.
"""

import contextlib
import contextvars
import functools
import secrets
import sys
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, cast

from agents import FunctionSpanData, ModelTracing, RunConfig, tracing
from agents.tracing.processors import default_exporter
from agents.tracing.provider import DefaultTraceProvider
from agents.tracing.scope import Scope
from agents.tracing.traces import ReattachedTrace

from ..._base.json import Object
from ..._workflow.context import Workflow
from ..tracing import FinishedCall, Tracer, content, warn, warn_of_missing_option

_NO_ERRORS: Object = {"record_exception": False, "set_status_on_exception": False}  # their texts may quote the API key

_provider: contextvars.ContextVar[Any] = contextvars.ContextVar("postrider.trace_provider", default=None)


def find_tracer(ctx: Workflow, is_wanted: bool, config: RunConfig) -> OpenAITracer | None:
    provider = tracing.get_trace_provider()
    has_logfire = hasattr(provider, "logfire_instance")
    inner = getattr(provider, "wrapped", provider)
    registered = inner._multi_processor._processors if isinstance(inner, DefaultTraceProvider) else ()
    processors = [one for one in registered if getattr(one, "_exporter", None) is not default_exporter()]

    otel = sys.modules.get("opentelemetry.trace")
    has_otel = otel is not None and not isinstance(otel.get_tracer_provider(), otel.ProxyTracerProvider)
    if not processors and not has_otel:
        if is_wanted:
            warn("tracing=True has no effect, because the app has configured no exporter")
    elif is_wanted:
        return OpenAITracer(ctx, config, processors, has_otel, has_logfire)
    else:
        warn_of_missing_option()
    return None


class OpenAITracer(Tracer):
    def __init__(
        self, ctx: Workflow, config: RunConfig, processors: list[Any], has_otel: bool, has_logfire: bool
    ) -> None:
        self._ctx, self._config, self._with_content = ctx, config, config.trace_include_sensitive_data
        self._has_otel, self._has_logfire, self._has_processors = has_otel, has_logfire, bool(processors)
        if has_otel:
            super().__init__(ctx, with_content=self._with_content)

        _extend_provider()
        self._provider = DefaultTraceProvider()
        self._provider.set_processors(processors)
        self._provider.set_disabled(False)

    def start_trace(self) -> str:
        root = (self._has_otel and super().start_trace()) or f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-01"
        with self._provider.create_trace(**self._trace(root)):
            return root

    @contextlib.contextmanager
    def within(self, traceparent: str) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            if self._has_otel:
                stack.enter_context(super().within(traceparent))
            trace = ReattachedTrace(**self._trace(traceparent), tracing_api_key=None)
            stack.callback(Scope.reset_current_trace, Scope.set_current_trace(trace))
            stack.callback(Scope.reset_current_span, Scope.set_current_span(None))
            stack.callback(_provider.reset, _provider.set(self._provider))
            yield

    def export_call(self, call: FinishedCall) -> None:
        if self._has_logfire or not self._has_processors:  # Logfire would give the library's span the present time
            super().export_call(call)

        texts: Any = [content(value) if self._with_content else None for value in (call.arguments, call.result)]
        span: Any = self._provider.create_span(FunctionSpanData(call.tool, *texts))
        if call.error is not None:
            error = str(call.error) if self._with_content else type(call.error).__name__
            span.set_error({"message": "Error running tool", "data": {"tool_name": call.tool, "error": error}})
        span.start()
        span._started_at = call.started.isoformat()
        span.finish()

    async def request(self, model: Any, arguments: Object, send: Callable[[Object], Awaitable[Object]]) -> Object:
        """Sends a model request, with the model's own span if anything receives that."""
        if self._has_logfire or self._has_processors:
            level = ModelTracing.ENABLED if self._with_content else ModelTracing.ENABLED_WITHOUT_DATA
            return await send({**arguments, "tracing": level})

        name = str(getattr(model, "model", type(model).__name__))
        attributes = {"gen_ai.operation.name": "chat", "gen_ai.request.model": name}
        if self._with_content:
            attributes["postrider.input"] = content(arguments["input"])

        with self._tracer.start_as_current_span(f"chat {name}", attributes=attributes, **_NO_ERRORS) as span:
            try:
                recorded = await send(arguments)
            except Exception as error:
                span.set_attribute("error.type", type(error).__name__)
                span.set_status(sys.modules["opentelemetry.trace"].StatusCode.ERROR)
                raise

            reply = recorded.get("reply", recorded)
            span.set_attribute("gen_ai.usage.input_tokens", reply["usage"].get("input_tokens") or 0)
            span.set_attribute("gen_ai.usage.output_tokens", reply["usage"].get("output_tokens") or 0)
            if self._with_content:
                span.set_attribute("postrider.output", content(reply["output"]))
            return recorded

    def _trace(self, traceparent: str) -> Object:
        ctx, config = self._ctx, self._config
        metadata = {**(config.trace_metadata or {}), "postrider.tenant": ctx.tenant, "postrider.run": ctx.run_name}
        trace_id = "trace_" + traceparent.split("-")[1]
        return {
            "name": f"workflow {ctx.agent}",
            "trace_id": trace_id,
            "group_id": config.group_id,
            "metadata": metadata,
        }


@functools.cache
def _extend_provider() -> None:
    """Logfire wraps the library's provider, so its own spans follow."""
    original = DefaultTraceProvider.create_span

    def create_span(self: Any, *args: Any, **kwargs: Any) -> Any:
        return original(_provider.get() or self, *args, **kwargs)

    cast(Any, DefaultTraceProvider).create_span = create_span
