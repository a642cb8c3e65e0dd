"""Takes Pydantic AI's instrumentation off a run, where each replay would repeat it, and keeps its settings."""

import functools
from typing import Any

from pydantic_ai import Agent, InstrumentationSettings
from pydantic_ai.capabilities import Instrumentation
from pydantic_ai.models.instrumented import InstrumentedModel

from ..._base.json import Object
from .. import tracing as _tracing
from ..framework import AgentRun

_default_settings = functools.cache(InstrumentationSettings)  # each instance registers its metrics


def take_settings(run: AgentRun, agent: Agent[Any, Any], kwargs: Object) -> InstrumentationSettings | None:
    """Changes a run's copy of the agent and its arguments. It returns the settings for spans, if the run has any."""
    found: list[Any] = [Agent._instrument_default if agent.instrument is None else agent.instrument]
    agent.instrument = False

    if isinstance(model := kwargs.get("model") or agent.model, InstrumentedModel):
        found.append(model.instrumentation_settings)
        kwargs["model"] = model.wrapped

    if not run.options.tracing:
        if found[-1]:
            _tracing.warn_of_missing_option()
        return None

    def without_instrumentation(capability: Any) -> Any:
        if not isinstance(capability, Instrumentation):
            return capability
        found.append(capability.settings)
        return None

    agent._root_capability = agent._root_capability.visit_and_replace(without_instrumentation)  # type: ignore[assignment]
    given = [capability.visit_and_replace(without_instrumentation) for capability in kwargs.get("capabilities") or ()]
    kwargs["capabilities"] = [capability for capability in given if capability is not None]

    settings = found[-1] if isinstance(found[-1], InstrumentationSettings) else _default_settings()
    run.tracer = _tracing.Tracer(run.ctx, settings.tracer, settings.include_content)
    return settings
