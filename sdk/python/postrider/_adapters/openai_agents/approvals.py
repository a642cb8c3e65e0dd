"""Checks the interruptions of the OpenAI Agents SDK against the ledger.

The library trusts a RunState, which has the pending calls and the decisions. So each call is checked again when it starts.
"""

import json
import uuid
from collections.abc import Iterator
from typing import Any

from agents import FunctionTool, RunState, agent_tool_state
from agents.util import _approvals

from ..approvals import ApprovalRequest, not_open, open_requests, take_decisions, withdraw
from ..framework import AgentRun

# This attribute marks a copy whose states can be resumed. It has the execution that has made the copy.
WORKFLOW = "_postrider_workflow"

# This prefix goes into the request_id of a reply with approval requests, because a stored state keeps that field.
_ORIGIN = "postrider:"


class Approvals:
    def __init__(self, run: AgentRun, state: RunState[Any] | None) -> None:
        self._run, self._state = run, state
        self._given = [] if state is None else [*_all_decided(state)]
        self._has_reply = False  # until the first reply, all calls come from the state
        self._exempt: set[str] = set()  # the IDs of the calls that need no approval, says their tool's function
        self._approved: set[str] = set()  # the keys of the calls that may start
        self._inner: set[str] = set()  # the keys of the decisions that this run has taken for its agents as tools

    async def resume(self) -> None:
        """Takes the decisions of the state, including those in agents as tools, or stops the run."""
        state, self._state = self._state, None
        if state is None:
            return

        requests = {request.key(): request for request in self._given}
        outer = getattr(self._run._outer, "approvals", None)
        taken = outer._inner & requests.keys() if outer else set()
        if outer:
            outer._inner -= taken
        await take_decisions(self._run, [request for key, request in requests.items() if key not in taken])

        self._inner = set(requests)
        for item, request, is_approved in list(_decided(state)):
            self._inner.discard(request.key())
            if is_approved:
                self._approved.add(request._replace(origin=None).key())
                _context(state).approve_tool(item)

        for record in _context(state)._approvals.values():  # always_approve does not reach later calls
            if record.default_decision:
                record.default_decision = None

    def withdraw(self) -> None:
        withdraw(self._run, self._given)

    def note_reply(self) -> None:
        self._has_reply, self._exempt, self._approved = True, set(), set()

    async def is_needed(self, tool: FunctionTool, ctx: Any, arguments: Any, call_id: str) -> bool:
        """Records the verdict of needs_approval. The library also asks if validation would change the arguments."""

        async def evaluate() -> bool:
            verdict = await _approvals.evaluate_function_tool_approval(tool, ctx, json.dumps(arguments), call_id)
            return verdict.outcome != "invoke"

        if not (is_needed := await self._run.callback("needs_approval", evaluate, ctx.context)):
            self._exempt.add(call_id)
        return bool(is_needed)

    def admit(self, tool: FunctionTool, ctx: Any, text: str) -> bool:
        """Stops the run unless a call may start. It returns False for an agent as a tool that still awaits a decision."""
        if self._has_reply and (tool.needs_approval is False or ctx.tool_call_id in self._exempt):
            return True

        if (key := _request(ctx.agent, ctx.qualified_tool_name, ctx.tool_call_id, text, None).key()) in self._approved:
            self._approved.remove(key)
            return True

        scope = agent_tool_state.get_agent_tool_state_scope(ctx)
        inner = agent_tool_state.peek_agent_tool_run_result(ctx.tool_call, scope_id=scope)
        if not tool._is_agent_tool or inner is None:
            self._run.stop(not_open())
        return _has_decision(agent_tool_state._nested_decision_state(inner))  # the inner run checks it

    async def open(self, result: Any) -> None:
        """Opens the requests that the run's last reply has caused. An agent as a tool has opened its own."""
        items = [item for item in result.interruptions if item.agent is result.last_agent]
        if not items or not self._has_reply:
            return

        def approval_origin() -> str:
            return _ORIGIN + uuid.uuid4().hex

        reply, origin = result.raw_responses[-1], await self._run.guard(lambda: self._run.ctx.run(approval_origin))
        reply.request_id = f"{reply.request_id or ''} {origin}".strip()
        open_requests(self._run, [_item_request(item, reply) for item in items])


def forget_inner_runs(execution: Any) -> None:
    """The library keeps interrupted agents as tools in a global map, whose values keep their own keys alive."""

    def forget() -> None:
        for key, inner in list(agent_tool_state._agent_tool_run_results_by_obj.items()):
            state = agent_tool_state._approval_owner_state(inner, read_only=True) or getattr(inner, "_state", None)
            agent = state._starting_agent if state else getattr(inner, "_starting_agent_for_state", None)
            if getattr(agent, WORKFLOW, None) is execution:
                agent_tool_state._agent_tool_run_results_by_obj.pop(key, None)
                agent_tool_state._drop_agent_tool_run_result(key)

    if vars(execution).setdefault("_forget_inner_runs", forget) is forget:
        execution.cleanups.append(forget)


def _all_decided(state: RunState[Any]) -> Iterator[ApprovalRequest]:
    """Leaves out an agent as a tool with undecided requests. The library may keep its decisions for a later run."""
    yield from (request for _, request, _ in _decided(state))
    for inner in state._child_checkpoints(active_only=True):
        if len(requests := [*_all_decided(inner)]) == len(inner.get_interruptions()):
            yield from requests


def _has_decision(state: RunState[Any]) -> bool:
    return any(_decided(state)) or any(map(_has_decision, state._child_checkpoints(active_only=True)))


def _decided(state: RunState[Any]) -> Iterator[tuple[Any, ApprovalRequest, bool]]:
    """Yields the interruptions of the state's own agent that have a decision, and whether that is an approval."""
    for item in getattr(state._current_step, "interruptions", ()):
        if state._find_nested_approval_state(item) is None:
            where = {"tool_namespace": item.tool_namespace, "existing_pending": item}
            if (status := _context(state).get_approval_status(item.tool_name, item.call_id, **where)) is not None:
                yield item, _item_request(item, state._model_responses[-1]), status


def _item_request(item: Any, reply: Any) -> ApprovalRequest:
    """The origin is never empty, because the ledger would then accept any."""
    return _request(item.agent, item.qualified_name, item.call_id, item.arguments, str(reply.request_id) or _ORIGIN)


def _request(agent: Any, tool: str, call_id: str, text: str, origin: str | None) -> ApprovalRequest:
    """The arguments stay a text, as in a stored state."""
    return ApprovalRequest(call_id, f"{agent.name}/{tool}", text, origin)


def _context(state: RunState[Any]) -> Any:
    return state._context
