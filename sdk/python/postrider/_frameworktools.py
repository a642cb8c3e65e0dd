"""Declares the tools of an agent framework on an app, and refuses what cannot be durable."""

from __future__ import annotations

import contextlib
import functools
import inspect
import typing
import weakref
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Callable

from pydantic import TypeAdapter

from . import _errors, _guard, _json, _notes, _time, _tool
from ._app import App
from ._errors import Stuck
from ._json import Object
from ._time import Duration
from ._tool import Call, Outcome, Tool, Tools

CONTEXT = "postrider/context"  # beside the model's arguments; in a result, the fields that the tool has changed
RESULT = "postrider/result"  # beside those fields
RETRY = "postrider/retry"

_toolsets: weakref.WeakSet[Tools] = weakref.WeakSet()  # of the apps with durable agents


def refusal(what: str, remedy: str) -> BaseException:
    """Returns the error to raise. In a workflow, the run pauses even if the framework catches it."""
    text = f"{what} cannot be durable; {remedy}"
    _guard.misuse(Stuck(text))
    return TypeError(text)


def check_approval(function: Callable[..., Any]) -> None:
    """Keeps an agent that is not durable, inside a tool or a step, from running a function that needs an approval."""
    if not _tool.in_step.get() and _tool._current.get(None) is None:
        return

    for tool in (tool for tools in _toolsets for tool in tools.by_name.values() if tool.approve):
        if function in (tool.source.function if isinstance(tool, FrameworkTool) else tool.function, tool.guarded):
            raise refusal(
                f"the approval of {tool.name} in an inner agent",
                "make that agent durable, and run it in the workflow or in a tool that is named in replayed",
            )


@dataclass
class Source:
    """A tool as its framework describes it."""

    name: str
    function: Callable[..., Any]
    description: str
    schema: Object
    needs_approval: bool
    takes_context: bool


class FrameworkTool(Tool):
    """A tool whose arguments are the model's JSON. Validated ones could have a default that differs in a replay."""

    def __init__(self, source: Source, options: Options) -> None:
        super().__init__(lambda: None, source.name, concurrency=None, **options.wanted(source))
        self.source, self.shared = source, options.shared

    def prepare(self, arguments: Object, context: Any, call: Call, retry: int) -> tuple[list[Any], Object]:
        """Validates the arguments, and returns those of the function."""
        raise NotImplementedError

    def dump(self, result: Any) -> Any:
        raise NotImplementedError

    def failures(self) -> contextlib.AbstractContextManager[None]:
        """Raises Failure for the framework's own ways of saying that a tool has not acted."""
        return contextlib.nullcontext()

    def describe(self) -> Object:
        return {**super().describe(), "description": self.source.description, "inputSchema": self.source.schema}

    def check_names(self, arguments: Any) -> None:
        """Leaves the check to prepare."""

    @functools.cached_property
    def context_type(self) -> TypeAdapter[Any]:
        """The T in the annotation RunContext[T] of the first parameter."""
        function = self.source.function
        hint = typing.get_type_hints(function).get(next(iter(inspect.signature(function).parameters)))
        return TypeAdapter((*typing.get_args(hint), Any)[0])

    def pack_context(self, context: Any) -> Object:
        """Returns the member of a call's arguments that carries the run's context to the tools' process."""
        if not self.source.takes_context or context is self.shared:
            return {}
        with contextlib.suppress(Exception):
            if self._load_context(data := self._dump_context(context)) == context:
                return {CONTEXT: data}
        raise refusal(
            f"the {type(context).__name__} that the tool {self.name} gets",
            "it must survive JSON as the type in the tool's annotation, or be the object given to durable as shared=",
        )

    def unpack_result(self, result: Any, context: Any) -> Any:
        """Returns the function's result, and repeats its changes in the workflow's context."""
        if not isinstance(result, dict) or CONTEXT not in result:
            return result

        if changes := result[CONTEXT]:
            fields = {**self._dump_context(context), **changes["set"]}
            changed = self._load_context({k: v for k, v in fields.items() if k not in changes["deleted"]})
            if isinstance(context, dict):
                context.clear()
                context.update(changed)
            else:
                for name in changes["set"]:
                    object.__setattr__(context, name, getattr(changed, name))
        return result[RESULT]

    def perform(self, arguments: Any, call: Call, fake: Callable[..., Any] | None = None) -> Outcome:
        own = call.agent in self.agents
        sent = arguments if own else {}
        try:
            context = self._load_context(sent[CONTEXT]) if CONTEXT in sent else self.shared
            args, kwargs = self.prepare(without_reserved(arguments), context, call, sent.get(RETRY, 0))
            if fake is not None:  # it may name its parameters differently
                bound = inspect.signature(self.source.function).bind(*args, **kwargs)
                args, kwargs = list(bound.args), bound.kwargs
        except Exception as error:
            return Outcome("error", f"invalid arguments: {_errors.last_line(error)}")

        def invoke() -> Any:
            with self.failures():
                return _tool.finish((fake or self.source.function)(*args, **kwargs))

        def pack(result: Any) -> Any:
            data, changes = self.dump(result), self._changes(sent.get(CONTEXT), context)
            if changes or (own and isinstance(data, dict) and data.keys() & {CONTEXT, _notes.KEY}):
                return {RESULT: data, CONTEXT: changes}
            return data

        return _tool.attempt(call, invoke, pack=pack)

    def _changes(self, before: Any, context: Any) -> Object | None:
        if not isinstance(before, dict) or (after := self._dump_context(context)) == before:
            return None
        changed = {name: value for name, value in after.items() if before.get(name, ...) != value}
        return {"set": changed, "deleted": sorted(before.keys() - after.keys())}

    def _dump_context(self, context: Any) -> Any:
        return self.context_type.dump_python(context, mode="json", by_alias=False, warnings=False)

    def _load_context(self, data: Any) -> Any:
        return self.context_type.validate_json(_json.dumps(data), by_name=True)


def without_reserved(arguments: Object) -> Object:
    """Removes the members with which a model could forge a context or a type note."""
    return {name: value for name, value in arguments.items() if not name.startswith("postrider/")}


@dataclass
class Options:
    """The arguments of durable."""

    approve: Collection[str] = ()
    idempotent: Collection[str] = ()
    replayed: Collection[str] = ()
    approval_timeout: Duration | None = None
    shared: Any = None

    def __post_init__(self) -> None:
        for names in (self.approve, self.idempotent, self.replayed):
            if isinstance(names, str) or not all(isinstance(name, str) for name in names):
                raise TypeError("approve, idempotent and replayed take lists of names")
        if self.approval_timeout is not None:
            _time.expiry(self.approval_timeout)

    def wanted(self, source: Source) -> dict[str, bool]:
        approve = source.needs_approval or source.name in self.approve
        return {"approve": approve, "idempotent": source.name in self.idempotent}

    def declare(self, app: App, candidates: Collection[FrameworkTool]) -> None:
        if _tool.in_step.get():
            raise refusal("an agent declared after start-up", "call durable at module level")
        if unknown := {*self.approve, *self.idempotent} - {tool.name for tool in candidates}:
            raise ValueError(f"the agent has no function tool named {min(unknown)}")

        _toolsets.add(tools := app._program.tools)
        for tool in candidates:
            if tool.name not in self.replayed and _declared(tools, tool.source) is None:
                tool.agents = app._program.agents
                tools.add(tool)
            self.find(tools, tool.source)

    def find(self, tools: Tools, source: Source) -> Tool | None:
        """Returns the app's tool, or None if the function is workflow code."""
        wanted = self.wanted(source)
        if source.name in self.replayed:
            if wanted["approve"]:
                raise refusal(f"the approval of {source.name}", "remove the tool from replayed")
            return None

        if (tool := _declared(tools, source)) is None:
            raise refusal(f"the undeclared tool {source.name}", "add it to its agent before you call durable")
        for option, value in wanted.items():
            if value and not getattr(tool, option):
                raise refusal(f"the tool {source.name}", f"set {option} where it is first declared")
        return tool

    def check_replayed(self, kind: str, name: str) -> None:
        if name not in self.replayed:
            raise refusal(f"the {kind} {name}", f'if it may run in every replay, give durable replayed=["{name}"]')


def _declared(tools: Tools, source: Source) -> Tool | None:
    tool = tools.by_name.get(source.name)
    if isinstance(tool, FrameworkTool) and tool.source.function == source.function:
        return tool
    return next((tool for tool in tools.by_name.values() if source.function in (tool.function, tool.guarded)), None)
