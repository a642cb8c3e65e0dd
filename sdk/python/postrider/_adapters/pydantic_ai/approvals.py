"""Connects Pydantic AI's own approval flow to the ledger of open requests."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

from pydantic_ai import Agent, DeferredToolRequests, RunContext, ToolApproved, ToolDenied, exceptions
from pydantic_ai.capabilities import AbstractCapability
from pydantic_ai.messages import ModelMessage, ModelRequest, ModelResponse

from ..._base.errors import Failure
from ..._base.json import Object
from .. import approvals as _approvals
from ..approvals import ApprovalRequest
from ..framework import AgentRun


class UserApprovals(AbstractCapability[Any]):
    def __init__(self, run: AgentRun) -> None:
        self._run = run

    async def before_node_run(self, ctx: RunContext[Any], *, node: Any) -> Any:
        if Agent.is_user_prompt_node(node) and node.deferred_tool_results and node.deferred_tool_results.approvals:
            self._check_complete(ctx.messages, node.deferred_tool_results)

        if Agent.is_call_tools_node(node) and node.tool_call_results:
            results = node.tool_call_results.items()
            decisions = {id: result for id, result in results if isinstance(result, (ToolApproved, ToolDenied))}
            await _approvals.take_decisions(self._run, _requests(node.model_response, decisions))
            self._run.genuine_calls |= decisions.keys()
        return node

    async def after_node_run(self, ctx: RunContext[Any], *, node: Any, result: Any) -> Any:
        output: Any = result.data.output if Agent.is_end_node(result) else None
        if isinstance(output, DeferredToolRequests):
            # run_stream ends at a reply that no node has.
            response = getattr(node, "model_response", None) or ModelResponse(output.approvals, run_id=ctx.run_id)
            asked = {call.tool_call_id for call in output.approvals} & self._run.genuine_calls
            _approvals.open_requests(self._run, _requests(response, dict.fromkeys(asked)))
        return result

    async def on_node_run_error(self, ctx: RunContext[Any], *, node: Any, error: Exception) -> Any:
        """A user may write a new message in place of a decision. That is no bug, so it must not pause the run."""
        if isinstance(error, exceptions.UserError) and "contains unprocessed tool calls" in str(error):
            self._run.stop(_invalid("approve or deny the open requests before a new prompt"))
        raise error

    def _check_complete(self, history: Sequence[ModelMessage], results: Any) -> None:
        """The framework would take a mismatch for a bug, which pauses the run, and only after the requests are closed."""
        _, unanswered = _last_reply(history)
        if results.approvals.keys() - unanswered:
            self._run.stop(_approvals.not_open())
        if unanswered - results.approvals.keys() - results.calls.keys():
            self._run.stop(_invalid("decide all requests of a reply at once"))


@contextlib.contextmanager
def withdrawing_at_stop(run: AgentRun, arguments: Object) -> Iterator[None]:
    """A stop may come before the framework has acted on a run's decisions. It would then leave their calls pending."""
    results = arguments.get("deferred_tool_results")
    if not run.options.user_approvals or results is None:
        yield
        return

    try:
        yield
    except exceptions.RunCancelled as stopped:
        response, _ = _last_reply(arguments.get("message_history") or ())
        _approvals.withdraw(run, _requests(response, results.approvals))

        history = stopped.all_messages()
        if _last_reply(history)[1] and history[-1].state != "interrupted":
            history.append(ModelRequest([], state="interrupted"))
        raise


def check_genuine(run: AgentRun, ctx: RunContext[Any], guarded: bool) -> None:
    """The framework performs the calls at the end of a given history, where a rule or a handler may let one through."""
    if run.options.user_approvals and (guarded or ctx.tool_call_approved) and ctx.tool_call_id not in run.genuine_calls:
        run.stop(_approvals.not_open())


def _invalid(text: str) -> Failure:
    return Failure(text, code="approval_invalid", retry=False)


def _last_reply(history: Sequence[ModelMessage]) -> tuple[ModelResponse, set[str]]:
    """Returns the last reply of a history, and the IDs of its calls that have no result."""
    answered: set[str | None] = set()
    for message in reversed(history):
        if isinstance(message, ModelResponse):
            return message, {call.tool_call_id for call in message.tool_calls} - answered
        answered.update(getattr(part, "tool_call_id", None) for part in message.parts)
    return ModelResponse([]), set()


def _requests(response: ModelResponse, decisions: dict[str, Any]) -> list[ApprovalRequest]:
    """Describes some calls of a reply. One whose arguments a decision overrides matches no open request."""
    requests = []
    for call in response.tool_calls:
        if call.tool_call_id in decisions:
            override = getattr(decisions[call.tool_call_id], "override_args", None)
            arguments = call.args_as_dict() if override is None else override
            requests.append(ApprovalRequest(call.tool_call_id, call.tool_name, arguments, response.run_id))
    return requests
