"""The adapter for Pydantic AI. Only this module needs that library."""

from __future__ import annotations

import contextlib
import contextvars
import copy
import functools
import inspect
import itertools
import json
import uuid
from collections.abc import AsyncIterator, Collection, Iterator
from dataclasses import dataclass, replace
from typing import Any, Callable, NoReturn, TypeVar, cast

from ._adapters import pydantic_version as _version  # noqa: F401

# isort: split
from pydantic_ai import Agent, RunContext, RunUsage, Tool, exceptions, toolsets
from pydantic_ai._function_schema import FunctionSchema
from pydantic_ai._utils import disable_threads
from pydantic_ai.agent import AbstractAgent, WrapperAgent
from pydantic_ai.capabilities import AbstractCapability, Instrumentation
from pydantic_ai.messages import ModelRequest
from pydantic_ai.models import Model, infer_model
from pydantic_core import to_jsonable_python

from ._adapters import pydantic_mcp as _mcp, pydantic_results as _results
from ._adapters.failures import raised_by_tool
from ._adapters.framework import AgentRun
from ._adapters.pydantic_approvals import UserApprovals
from ._adapters.pydantic_model import RecordedModel, pass_other_events, refuse_native
from ._adapters.pydantic_tracing import take_settings
from ._adapters.streams import Chunk
from ._adapters.tools import APPROVAL, MODEL_RETRIES, RETRY, FrameworkTool, Options, Source, check_approval, refusal
from ._agents.tool import Call, Outcome
from ._base.errors import Failure
from ._base.files import Files
from ._base.json import Object
from ._base.time import Duration
from ._host.app import App
from ._workflow.context import current

__all__ = ["Chunk", "durable"]

D = TypeVar("D")
T = TypeVar("T")

_CONVERTED = "_postrider_converted"  # an attribute of an agent that was given to durable

# These only shape a request, as do those of the UI adapters.
_HARMLESS = {
    "MCP",
    "ToolSearch",
    "PendingMessageDrainCapability",
    "Thinking",
    "Caching",
    "PrepareTools",
    "ReinjectSystemPrompt",
}

_named_model = functools.cache(infer_model)  # or each replay would build an HTTP client
_raw_arguments: contextvars.ContextVar[Object] = contextvars.ContextVar("postrider.raw_arguments")


def durable(
    app: App,
    agent: Agent[D, T],
    *,
    approve: Collection[str] = (),
    idempotent: Collection[str] = (),
    replayed: Collection[str] = (),
    approval_timeout: Duration | None = None,
    shared: object = None,
    model_retries: int = MODEL_RETRIES,
    read_only: Collection[str] = (),
    on_stream: Callable[[Chunk], object] | None = None,
    user_approvals: bool | str = False,
    files: Files | None = None,
    tracing: bool = False,
    model_concurrency: int | None = None,
) -> AbstractAgent[D, T]:
    """Declares the agent's tools on the app, and returns an agent for workflows. Call it below the last tool.

    replayed names the tools, capabilities and output functions that are workflow code, and may run in every replay.
    shared lists the module-level clients and secrets in deps. A tool gets its process's, and they are not stored.
    model_retries limits the retries of a request while the server is unavailable.
    read_only names the tools that change nothing. Their exceptions reach the framework, and are not uncertain.
    on_stream gets each chunk of a streamed request as it arrives, and never in a replay.
    user_approvals leaves the framework's own approval flow on, with one decision for each request.
    files is the folder of the references in messages, and keeps the binary content that tools return.
    tracing makes one span for each model request and call.
    model_concurrency limits the agent's model requests in flight, across all runs of concurrent workflows.
    """
    if not isinstance(agent, Agent):
        raise TypeError(f"durable takes an Agent of Pydantic AI, not a {type(agent).__name__}")

    options = Options(
        approve=approve,
        idempotent=idempotent,
        replayed=replayed,
        approval_timeout=approval_timeout,
        shared=shared,
        model_retries=model_retries,
        read_only=read_only,
        on_stream=on_stream,
        user_approvals=user_approvals,
        files=files,
        tracing=tracing,
        model_concurrency=model_concurrency,
    )
    tools, servers = _check(agent, options, {})
    options.declare(app, [_Tool(agent, tool, source, options) for tool, source in tools], servers)
    _guard_plain_agents()
    vars(agent)[_CONVERTED] = True
    return _Agent(agent, options)


@functools.cache
def _guard_plain_agents() -> None:
    original, original_iter = FunctionSchema.call, Agent.iter

    def call(self: FunctionSchema, *args: Any, **kwargs: Any) -> Any:
        check_approval(self.function)
        return original(self, *args, **kwargs)

    @functools.wraps(original_iter)
    def iterate(self: Agent[Any, Any], *args: Any, **kwargs: Any) -> Any:
        if _CONVERTED in vars(self) and current() is not None:
            raise refusal("a run of the original agent", "run the agent that durable returned")
        return original_iter(self, *args, **kwargs)

    cast(Any, FunctionSchema).call, cast(Any, Agent).iter = call, iterate


def _check(
    agent: Agent[Any, Any], options: Options, run: Object
) -> tuple[list[tuple[Tool[Any], Source]], list[_mcp.Server]]:
    """Refuses what cannot be durable in an agent or in the arguments of its run, and returns the tools and servers."""
    if agent._concurrency_limiter is not None:
        raise refusal("max_concurrency", "give durable model_concurrency instead")
    for name in ("timeout", "workspace", "spec"):
        if run.get(name) is not None:
            raise refusal(f"the argument {name}", "remove it; asyncio.timeout can limit a run")

    def check_capability(capability: AbstractCapability[Any]) -> None:
        refuse_native(capability.get_native_tools())
        if isinstance(capability, Instrumentation) and "Instrumentation" not in options.replayed:
            if not options.tracing:
                raise refusal("the capability Instrumentation without tracing", "give durable tracing=True")
        elif type(capability).__name__ not in _HARMLESS and not type(capability).__module__.startswith(
            "pydantic_ai.ui."
        ):
            options.check_replayed("capability", type(capability).__name__)

    root = getattr(agent, "effective_root_capability", agent.root_capability)  # new in 2.84
    for capability in (root, *(run.get("capabilities") or ())):
        if not isinstance(capability, AbstractCapability):
            raise refusal("a function that returns a capability", "give the capability itself")
        capability.apply(check_capability)

    tools, servers = [], []
    for toolset in (*agent.toolsets, *(run.get("toolsets") or ())):
        for leaf, guarded in _leaves(toolset):
            if guarded and not options.user_approvals:
                raise refusal("an ApprovalRequiredToolset", "name its tools in approve, or set user_approvals=True")
            if _mcp.is_server(leaf):
                servers.append(_mcp.Server(leaf, agent.model, options.files, guarded))
            else:
                tools += [(tool, _source(tool, guarded)) for tool in leaf.tools.values()]
    return tools, servers


def _leaves(toolset: Any, guarded: bool = False) -> list[tuple[Any, bool]]:
    """Returns the function toolsets and MCP toolsets in a toolset, and whether an ApprovalRequiredToolset has each."""
    if _mcp.is_server(toolset) or getattr(type(toolset), "call_tool", None) is toolsets.FunctionToolset.call_tool:
        return [(toolset, guarded)]
    if type(toolset).__module__.startswith("pydantic_ai.toolsets."):
        if isinstance(toolset, toolsets.WrapperToolset):
            return _leaves(toolset.wrapped, guarded or isinstance(toolset, toolsets.ApprovalRequiredToolset))
        if isinstance(toolset, toolsets.CombinedToolset):
            return [leaf for member in toolset.toolsets for leaf in _leaves(member, guarded)]
    raise refusal(f"the toolset {type(toolset).__name__}", "use it inside a function tool")


def _source(tool: Tool[Any], guarded: bool) -> Source:
    schema, needs_approval = tool.function_schema.json_schema, guarded or tool.requires_approval
    return Source(tool.name, tool.function, tool.description or "", schema, needs_approval, tool.takes_ctx)


class _NoMessages:
    def __len__(self, *_: Any) -> NoReturn:
        raise TypeError("a durable tool gets no ctx.messages; if it only reads them, name it in replayed")

    __getitem__ = __iter__ = __len__


class _Tool(FrameworkTool):
    def __init__(self, agent: Any, tool: Tool[Any], source: Source, options: Options) -> None:
        super().__init__(source, options)
        self._agent, self._schema = agent, tool.function_schema
        self._max_retries = agent._max_tool_retries if tool.max_retries is None else tool.max_retries

    def prepare(self, arguments: Object, context: Any, call: Call, sent: Object) -> tuple[Any, list[Any], Object]:
        retry = sent.get(RETRY, 0)
        ctx = RunContext(
            deps=context, model=self._agent.model, usage=RunUsage(), retry=retry, max_retries=self._max_retries
        )
        ctx.tool_name, ctx.tool_call_id = self.name, call.key
        ctx.tool_call_approved, ctx.tool_call_metadata = sent.get(APPROVAL, (self.approve, None))
        ctx.messages = cast(Any, _NoMessages())

        given = self._agent.validation_context
        valid = self._schema.validator.validate_json(
            json.dumps(arguments), context=given(ctx) if callable(given) else given
        )
        return ctx, *self._schema._call_args(valid, ctx)

    def perform(self, arguments: Any, call: Call, fake: Callable[..., Any] | None = None) -> Outcome:
        """Asking the user is an ordinary result, because the node warns of failed calls."""
        outcome = super().perform(arguments, call, fake)
        failure = outcome.error if isinstance(outcome.error, Failure) else None
        if failure and failure.code == "ApprovalRequired" and call.agent in self.agents and APPROVAL in arguments:
            return Outcome("ok", json.dumps(_results.approval_request(failure.data)))
        return outcome

    def dump(self, result: Any) -> Any:
        return _results.dump(result, self.files)

    @contextlib.contextmanager
    def failures(self) -> Iterator[None]:
        try:
            yield
        except exceptions.ModelRetry as error:
            raise Failure(error.message, code="ModelRetry") from None
        except exceptions.ToolFailed as error:
            raise Failure(error.message) from None
        except exceptions.ApprovalRequired as error:
            text = f"{self.name} asks for an approval; name it in approve, or set user_approvals=True"
            data = error.metadata and to_jsonable_python(error.metadata, serialize_unknown=True)
            raise Failure(text, code="ApprovalRequired", data=data, retry=False) from None


class _Agent(WrapperAgent[D, T]):
    def __init__(self, agent: Agent[D, T], options: Options) -> None:
        super().__init__(agent)
        self._agent, self._options = agent, options

    async def __aenter__(self) -> AbstractAgent[D, T]:
        """Opens nothing, because the workflow has no connections."""
        return self

    async def __aexit__(self, *args: Any) -> None:
        pass

    async def run(self, *args: Any, **kwargs: Any) -> Any:
        run, agent, durability = self._prepare(kwargs, takes_handler=True)

        async def start() -> Any:
            with disable_threads(), durability.stamping_after_error():
                return await agent.run(*args, **kwargs)

        return await run.complete(start, _is_final)

    def run_stream(self, *args: Any, **kwargs: Any) -> Any:
        return self._block("run_stream", args, kwargs)

    def run_stream_events(self, *args: Any, **kwargs: Any) -> Any:
        return self._block("run_stream_events", args, kwargs)

    def iter(self, *args: Any, **kwargs: Any) -> Any:
        return self._block("iter", args, kwargs)

    def tool(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise refusal("a tool that is added later", "call durable below the last tool")

    def run_sync(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise refusal("run_sync", "await run in a workflow")

    def run_stream_sync(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise refusal("run_stream_sync", "use run_stream in a workflow")

    def realtime(self, *args: Any, **kwargs: Any) -> Any:
        if current() is not None:
            raise refusal("a voice session", "hold it outside the workflow")
        return super().realtime(*args, **kwargs)

    tool_plain = tool

    @contextlib.asynccontextmanager
    async def _block(self, method: str, args: tuple[Any, ...], kwargs: Object) -> AsyncIterator[Any]:
        run, agent, durability = self._prepare(kwargs, takes_handler=method == "run_stream")
        async with run.block(_is_final):
            with disable_threads(), durability.stamping_after_error():
                async with getattr(agent, method)(*args, **kwargs) as result:
                    if method == "run_stream":
                        _set_timestamps_on_read(result, run)
                    yield result

    def _prepare(self, kwargs: Object, takes_handler: bool) -> tuple[AgentRun, Agent[D, T], _Durability]:
        """Returns a run, its copy of the agent and its capability, and changes the arguments for that copy."""
        run = AgentRun(self._options)
        tools, _ = _check(self._agent, self._options, kwargs)
        run.check_context((source for _, source in tools), kwargs.get("deps"))

        agent = _with_recorded_prompts(self._agent, run)
        tracing = take_settings(run, agent, kwargs)
        if isinstance(name := kwargs.get("model") or agent.model, str):
            kwargs["model"] = _named_model(name)

        handler = (kwargs.get("event_stream_handler") or agent.event_stream_handler) if takes_handler else None
        if handler is not None:
            kwargs["event_stream_handler"] = functools.partial(pass_other_events, run, handler)

        durability = _Durability(run, handler, tracing)
        approvals = [UserApprovals(run)] if self._options.user_approvals else []
        kwargs["capabilities"] = [*(kwargs.get("capabilities") or ()), *approvals, durability]
        return run, agent, durability


def _is_final(error: Exception) -> bool:
    return isinstance(error, exceptions.AgentRunError)


def _with_recorded_prompts(original: Agent[D, T], run: AgentRun) -> Agent[D, T]:
    """Returns a copy of an agent whose dynamic instructions and system prompts do not run in a replay."""

    def recorded(function: Any) -> Any:
        if not inspect.isroutine(function) and not isinstance(function, functools.partial):
            return function

        @functools.wraps(function)
        async def instructions(*args: Any) -> Any:
            deps, usage = (args[0].deps, args[0].usage) if args else (None, None)
            return await run.callback("instructions", lambda: function(*args), deps, usage=usage)

        return instructions

    agent = copy.copy(original)
    del vars(agent)[_CONVERTED]
    agent._instructions = [replace(item, instruction=recorded(item.instruction)) for item in agent._instructions]
    prompts = [replace(item, function=recorded(item.function)) for item in agent._system_prompt_functions]
    agent._system_prompt_functions = prompts
    agent._system_prompt_dynamic_functions = {item.function.__qualname__: item for item in prompts if item.dynamic}
    return agent


class _Durability(AbstractCapability[Any]):
    def __init__(self, run: AgentRun, event_handler: Any, tracing: Any) -> None:
        ctx, self._event_handler, self._tracing = run.ctx, event_handler, tracing
        self._history: list[Any] = []  # the framework's own list
        number = next(vars(ctx).setdefault("_agent_runs", itertools.count()))
        self._run, self._id = (
            run,
            str(uuid.uuid5(uuid.NAMESPACE_OID, f"{ctx.tenant} {ctx.run_name} {ctx.now} {number}")),
        )

    @contextlib.contextmanager
    def stamping_after_error(self) -> Iterator[None]:
        """The app may keep the messages of a run that is stopped or fails, and no hook sees the last of them."""
        try:
            yield
        except BaseException:
            _set_timestamps([message for message in self._history if message.run_id == self._id], self._run)
            raise

    def get_default_run_id(self) -> str:
        return self._id

    def get_default_conversation_id(self, run_id: str) -> str:
        return run_id

    def get_wrapper_model(self, model: Model) -> Model:
        return RecordedModel(model, self._run, self._event_handler, self._tracing)

    def get_wrapper_toolset(self, toolset: toolsets.AbstractToolset[Any]) -> toolsets.AbstractToolset[Any]:
        guarded = _guarded_leaves(toolset)
        return toolset.visit_and_replace(
            lambda leaf: (_mcp.Toolset if _mcp.is_server(leaf) else _Toolset)(leaf, self._run, id(leaf) in guarded)
        )

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        self._history = ctx.messages
        return node

    async def before_tool_execute(self, ctx: RunContext[Any], *, call: Any, args: Any, **_: Any) -> Any:
        _raw_arguments.set(call.args_as_dict())
        return args

    async def before_output_process(self, ctx: RunContext[Any], *, output_context: Any, output: Any) -> Any:
        if output_context.has_function:
            self._run.options.check_replayed("output function", output_context.function_name or "output_type")
        return output

    async def after_node_run(self, ctx: RunContext[Any], *, node: Any, result: Any) -> Any:
        if Agent.is_end_node(result):  # the block of iter has the result before after_run
            _set_timestamps([message for message in ctx.messages if message.run_id == self._id], self._run)
        return result

    async def after_run(self, ctx: RunContext[Any], *, result: Any) -> Any:
        _set_timestamps(result.new_messages(), self._run)
        return result


def _guarded_leaves(toolset: Any) -> set[int]:
    """Returns the IDs of the toolsets within an ApprovalRequiredToolset, in a run's combination of toolsets."""
    if isinstance(toolset, toolsets.ApprovalRequiredToolset):
        return {id(leaf) for leaf, _ in _leaves(toolset)}

    members = [toolset.wrapped] if isinstance(toolset, toolsets.WrapperToolset) else getattr(toolset, "toolsets", ())
    return {leaf for member in members for leaf in _guarded_leaves(member)}


def _set_timestamps(messages: list[Any], run: AgentRun) -> None:
    """Replaces the readings of the clock, so that the messages can be the argument of a call."""
    for message in messages:
        for item in (message, *message.parts) if isinstance(message, ModelRequest) else ():
            if hasattr(item, "timestamp"):
                item.timestamp = run.ctx.now
        if getattr(message, "state", None) == "interrupted" and not message.parts:  # in place of a reply
            message.timestamp = run.ctx.now


def _set_timestamps_on_read(result: Any, run: AgentRun) -> None:
    """The result of run_stream has its own list of messages, which no hook gets."""
    original, first_new = result.all_messages, len(result.all_messages()) - len(result.new_messages())

    def all_messages(**options: Any) -> Any:
        _set_timestamps(original()[first_new:], run)
        return original(**options)

    result.all_messages = all_messages


@dataclass
class _Toolset(toolsets.WrapperToolset[Any]):
    run: AgentRun
    guarded: bool

    async def get_tools(self, ctx: RunContext[Any]) -> dict[str, toolsets.ToolsetTool[Any]]:
        _leaves(self.wrapped)
        tools = await self.wrapped.get_tools(ctx)
        for tool in tools.values():
            self._find(tool)

        if self.run.options.user_approvals:
            return tools

        # The node asks for approvals, and limits the duration of a call.
        return {name: replace(t, tool_def=replace(t.tool_def, kind="function")) for name, t in tools.items()}

    async def call_tool(self, name: str, tool_args: Object, ctx: RunContext[Any], tool: Any) -> Any:
        schema, source, declared = self._find(tool)
        if declared is None:
            with self.run.enclosing():
                return await self.run.guard(lambda: schema.call(tool_args, ctx))

        arguments = _raw_arguments.get()
        first, second = (
            schema.validator.validate_json(json.dumps(arguments), context=ctx.validation_context) for _ in "12"
        )
        if any(first.get(key) == second.get(key) != value for key, value in tool_args.items()):
            raise refusal(f"a hook that changes the arguments of {name}", "change them inside the tool")
        if schema.single_arg_name and not isinstance(declared, FrameworkTool):
            arguments = {schema.single_arg_name: arguments}

        extra: Object = {RETRY: ctx.retry} if ctx.retry else {}
        if self.run.options.user_approvals:
            extra[APPROVAL] = [ctx.tool_call_approved, ctx.tool_call_metadata]

        try:
            confirmed = self.run.options.confirms(source)
            result = await self.run.call(declared, arguments, ctx.deps, ctx.usage, extra, confirmed=confirmed)
        except Failure as failure:
            if (error := raised_by_tool(failure)) is not None:
                raise error from None
            if failure.code == "ApprovalRequired":
                self.run.stop(failure)
            raise (exceptions.ModelRetry if failure.code == "ModelRetry" else exceptions.ToolFailed)(
                str(failure)
            ) from None

        if (
            APPROVAL in extra
            and isinstance(declared, FrameworkTool)
            and isinstance(result, dict)
            and APPROVAL in result
        ):
            raise exceptions.ApprovalRequired(result[APPROVAL])
        return _results.load(result)

    def _find(self, offered: Any) -> tuple[Any, Source, Any]:
        tool = cast(Any, self.wrapped).tools[offered.original_name]
        source = _source(tool, self.guarded)
        source.needs_approval |= offered.tool_def.kind == "unapproved"
        return tool.function_schema, source, self.run.options.find(self.run.ctx._tools, source)
