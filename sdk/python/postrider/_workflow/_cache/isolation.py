"""Finds out whether a workflow can stay suspended while other runs use the process.

A replay sets up again whatever the code has changed outside its own variables, and closing the workflow releases it. A
kept workflow does neither. These checks see the common cases, and a false alarm only costs a replay.
"""

from __future__ import annotations

import contextvars
import decimal
import dis
import functools
import gc
import inspect
import itertools
import os
import sys
import threading
from collections import deque
from types import CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any

from ..._base import stack as _stack
from ..._base.json import SCALARS

# Functions that change the process in a way that no snapshot shows.
_PROCESS_WIDE = {"acquire", "chdir", "enter_context", "flock", "lockf", "seed", "setlocale", "setstate", "tzset"}

# The packages whose own with blocks hold nothing that another run needs, and the managers of which that is true anywhere.
_HARMLESS_PACKAGES = {"agents", "anyio", "asyncio", "pydantic_ai", "pydantic_graph"}
_HARMLESS_MANAGERS = {
    *("contextlib.suppress", "contextlib.nullcontext", "asyncio.Timeout", "asyncio.TaskGroup"),
    *("anyio.CancelScope", "anyio.TaskGroup", "anyio.fail_after", "anyio.fail_at", "pydantic_ai.iter"),
}
_GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR

_MAX_VALUES = 200  # of a snapshot, beyond its roots
_MAX_ITEMS = 32  # of one container


def new_context() -> contextvars.Context:
    """Returns a copy of the context variables. That of decimal is changed in place, so it needs a copy of its own."""
    context = contextvars.copy_context()
    context.run(decimal.setcontext, decimal.getcontext().copy())
    return context


class Sites:
    """The places in the code that have started operations. A place includes its callers, because helpers are shared."""

    def __init__(self) -> None:
        self.replayed: set[int] = set()
        self.live: set[int] = set()
        self.latest: set[int] = set()  # of the current step

    def add(self, operation: str, live: bool) -> None:
        words = operation.split(" ", 2)
        site: list[Any] = words[: 2 if words[0] == "call" else 1]  # a topic or a type may differ in each iteration
        site += _stack.call_site(sys._getframe(2))
        (self.live if live else self.replayed).add(key := hash(tuple(site)))
        if live:
            self.latest.add(key)


class Snapshot:
    """Notices a change in some values or their outer parts, at a bounded cost."""

    def __init__(self, roots: list[Any]) -> None:
        self._values = values = list(roots)  # kept, so that their IDs are not reused
        for value in values:
            if len(values) > len(roots) + _MAX_VALUES:
                break
            if type(value) not in SCALARS:
                values += _parts(value)
        self._marks = [value if type(value) in (str, int) else id(value) for value in values]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Snapshot) and self._marks == other._marks


def _parts(value: Any) -> list[Any]:
    kind: Any = type(value)
    try:
        if issubclass(kind, (dict, list, tuple, deque)):
            items = dict.values(value) if issubclass(kind, dict) else value
            return [len(value), *itertools.islice(reversed(items), _MAX_ITEMS), *itertools.islice(items, 1)]
        if issubclass(kind, (set, bytearray)):
            return [len(value), *itertools.islice(value, _MAX_ITEMS)]
        if value is os.environ:
            return [hash(tuple(vars(value)["_data"].values()))]
        if kind in (SimpleNamespace, threading.local) or _stack.defined_in_application(kind):
            return list(vars(value).values()) if hasattr(value, "__dict__") else gc.get_referents(value)
    except Exception:  # another thread is changing it
        return [object()]
    return []


def captured(function: Any) -> list[Any]:
    """Returns the values that a function can reach without arguments or module variables."""
    if isinstance(function, functools.partial):
        return [*captured(function.func), *function.args, *function.keywords.values()]
    if isinstance(function, FunctionType):
        return [*gc.get_referents(*function.__closure__ or ()), *(function.__defaults__ or ())]
    return [getattr(function, "__self__", function)]


class Shared:
    """The variables of modules, classes and closures that a workflow's code names, directly or through the app's helpers."""

    def __init__(self, function: Any) -> None:
        self.isolated = True
        self.starts = 0  # executions of the function from its first line
        self._function = function
        self._outside: set[CodeType] = set()  # the functions of ctx.run, which a replay does not execute
        self._variables: dict[tuple[int, str], Any] = {}  # the namespace of each
        self._cells: list[Any] = []
        self._scanned = self._process_wide = False

    def allows_keeping(self) -> bool:
        self._scan()
        return self.isolated and not self._process_wide

    def values(self) -> list[Any]:
        self._scan()
        return [space.get(name) for (_, name), space in self._variables.items()] + gc.get_referents(*self._cells)

    def snapshot(self) -> Snapshot | None:
        return Snapshot(values) if (values := self.values()) else None

    def snapshot_captured(self, function: Any) -> Snapshot:
        """Covers the workflow's own variables that a function of ctx.run could change."""
        code = getattr(function, "__code__", None)
        if code is not None and code not in self._outside and len(self._outside) < _MAX_VALUES:
            self._outside.add(code)
            self._scanned = False

        values = captured(function)
        values += [inner for value in values if type(value) is FunctionType for inner in captured(value)]
        shared = {id(value) for value in self.values() if type(value) not in SCALARS}
        return Snapshot([value for value in values if id(value) not in shared])

    def _scan(self) -> None:
        if self._scanned:
            return

        self._variables, self._cells, self._scanned, self._process_wide = {}, [], True, False
        pending, seen = [self._function], set()
        for value in pending:
            if id(value) not in seen:
                seen.add(id(value))
                pending += self._follow(value)

    def _follow(self, value: Any) -> list[Any]:
        """Returns the values through which a value may lead to more of the app's code."""
        kind = type(value)
        if kind in (MethodType, staticmethod, classmethod, property, functools.partial):
            return gc.get_referents(value)
        if issubclass(kind, type):
            return [*vars(value).values(), *value.__bases__] if _stack.defined_in_application(value) else []
        if kind is not FunctionType:
            return [kind, *_parts(value)] if kind in (dict, list, tuple) and len(value) < _MAX_ITEMS else [kind]

        if value is not self._function and not _stack.in_application(value.__code__.co_filename):
            return [] if hasattr(value, "__postrider_tool__") else [getattr(value, "__wrapped__", None)]
        if value.__code__ in self._outside:
            return []
        self._cells += value.__closure__ or ()
        return captured(value) + self._read(value.__code__, value.__globals__)

    def _read(self, code: CodeType, module: Any) -> list[Any]:
        """Notes the variables that some code names, and returns their values."""
        instructions = list(dis.get_instructions(code))
        assigned = {i.argval for i in instructions if i.opname in ("STORE_GLOBAL", "STORE_ATTR")}
        if any(not hasattr(module.get(name), "__postrider_tool__") for name in _PROCESS_WIDE & set(code.co_names)):
            self._process_wide = True
        if code.co_flags & _GENERATOR and any(i.opname == "WITH_EXCEPT_START" for i in instructions):
            self._process_wide = True  # in_with_block cannot see where a generator is suspended

        found: list[Any] = []
        spaces = [(id(module), module)]
        for owner, space in spaces:
            for name in [name for name in code.co_names if name in space or name in assigned]:
                value = space.get(name)
                if name in assigned or not issubclass(type(value), (FunctionType, type, ModuleType)):
                    self._variables[owner, name] = space
                elif _has_variables(value) and not any(value is other for other in found):
                    spaces.append((id(value), vars(value)))
                found.append(value)

        for inner in code.co_consts:
            if isinstance(inner, CodeType) and inner not in self._outside:
                found += self._read(inner, module)
        return found


def _has_variables(value: Any) -> bool:
    if isinstance(value, ModuleType):
        return value is os or _stack.in_application(vars(value).get("__file__") or "<builtin>")
    return isinstance(value, type) and _stack.defined_in_application(value)


def in_with_block(coroutine: Any, loop: object) -> bool:
    """Reports whether a coroutine waits inside a with block, which may hold a lock, a file or a transaction."""
    while frame := getattr(coroutine, "cr_frame", None):
        is_trusted = _stack.in_sdk(frame.f_code.co_filename) or _stack.in_library(frame, _HARMLESS_PACKAGES)
        depth = 0 if is_trusted else _with_depth(frame.f_code, frame.f_lasti)
        if depth and depth > _harmless_blocks(coroutine, frame, loop):
            return True
        coroutine = coroutine.cr_await
    return False


def _harmless_blocks(coroutine: Any, frame: Any, loop: object) -> int:
    """Counts by the exit methods on a frame's stack. Since Python 3.14, they are unbound, and the manager follows."""
    stack = gc.get_referents(coroutine, frame)
    managers = [
        getattr(item, "__self__", following)
        for item, following in zip(stack, [*stack[1:], None])
        if type(item) in (MethodType, FunctionType) and getattr(item, "__name__", "") in ("__exit__", "__aexit__")
    ]

    inner = getattr(coroutine.cr_await, "cr_frame", None)
    if inner is not None and inner.f_code.co_name == "__aexit__":
        ending = inner.f_locals.get("self")
        if managers and managers[-1] is ending:  # after an exception, which has left the block
            managers.pop()
        elif sys.version_info < (3, 11):  # where the block includes its normal end
            managers.append(ending)
    return sum(_is_harmless(manager, loop) for manager in managers)


def _is_harmless(manager: Any, loop: object) -> bool:
    module, name = type(manager).__module__.partition(".")[0], type(manager).__name__
    if module == "contextlib" and name.endswith("GeneratorContextManager"):
        frame = getattr(manager.gen, "gi_frame", None) or getattr(manager.gen, "ag_frame", None)
        module, name = _stack.package(frame) if frame else "", getattr(manager.gen, "__name__", "")
    is_own_lock = module == "asyncio" and loop is not None and getattr(manager, "_loop", None) is loop
    return is_own_lock or f"{module}.{name}" in _HARMLESS_MANAGERS


@functools.lru_cache(maxsize=1024)
def _with_depth(code: CodeType, offset: int) -> int:
    """Returns the number of with blocks around an instruction."""
    bytecode: Any = dis.Bytecode(code)
    if sys.version_info < (3, 11):
        return sum(i.opname in ("SETUP_WITH", "SETUP_ASYNC_WITH") and i.offset <= offset < i.argval for i in bytecode)

    handlers = set()
    while target := next((e.target for e in bytecode.exception_entries if e.start <= offset < e.end), None):
        if target in handlers:
            break
        handlers.add(offset := target)
    return sum(i.opname == "WITH_EXCEPT_START" and i.offset - 2 in handlers for i in bytecode)
