"""Sends a device its wanted value until it confirms."""

from __future__ import annotations

import math
import sys
from typing import Any

from .._base import errors as _errors
from .driver import same, topic_of
from .holds import Holds
from .step import Step

MAX_DELAY = 300  # seconds between repeats, and between reminders, which the node's health forgets after 10 minutes
_MAX_CORRECTION_DELAY = 60
_MAX_IN_FLIGHT = 32
_PATIENCE = 6  # times retry, until a device counts as unconfirmed


class Commands:
    def __init__(self, step: Step, holds: Holds) -> None:
        self._step, self._state, self._ctx, self._holds = step, step.state, step.ctx, holds
        self._driver, self._retry = step.group.driver, step.group.retry
        self._due = False

    def update(self, wanted: Any) -> None:
        """Ends a step with at most one command."""
        state = self._state
        if wanted is None:
            state.wanted, state.confirmed_at, state.in_flight = None, None, []
            return self._stop(state.reported)

        if not same(wanted, state.wanted):
            state.wanted, state.confirmed_at = wanted, None
            state.replaced_at = state.sent_at if state.awaiting else None
            state.in_flight = [*state.in_flight, wanted][-_MAX_IN_FLIGHT:]
            self.restart()

        hold = self._holds.last_of_wanted()
        until = hold.until if hold and self._driver.payload else None
        if self._due or until != state.sent_until:
            state.sent_at, state.sent_until = self._step.now, until
            self._send(self._holds.seconds_left(hold))

    def restart(self) -> None:
        self._state.repeats = self._state.corrections = 0
        self._due = True

    def repeat(self, correction: bool) -> None:
        self._state.repeats += 1
        self._state.corrections += correction
        self._due = True

    def confirm(self) -> None:
        state = self._state
        if state.awaiting:
            state.confirmed_at, state.repeats = self._step.now, 0
            self._holds.took_effect(state.wanted)
            self._stop(state.wanted)

    def just_sent(self) -> bool:
        """Reports whether a report may be the old state, with which zigbee2mqtt first answers a command."""
        return self._state.awaiting and self._step.since(self._state.sent_at) < self._retry / 2

    def correct(self) -> None:
        """Answers a contradicting report. That backs off too, because a stuck device contradicts every command."""
        state = self._state
        delay = self._backoff(state.corrections - 1, _MAX_CORRECTION_DELAY)
        wait = delay - self._step.since(state.sent_at)
        if state.call:
            return

        if wait <= 0 or not (state.awaiting or state.corrections):
            self.repeat(correction=True)
        elif delay < _MAX_CORRECTION_DELAY or not self.just_sent():
            self._await()
            self._ctx.timer("repeat", wait, True)

    def finish_call(self, id: str, ok: bool) -> None:
        if id != self._state.call:  # a later call has replaced it
            return

        self._state.call = None
        if ok:
            self.confirm()
        else:
            self._ctx.timer("repeat", self._backoff(self._state.repeats, MAX_DELAY))

    def overdue(self, extended: bool = False) -> None:
        state = self._state
        if not state.unconfirmed and not extended and self._ctx.late.total_seconds() > self._retry:
            return self._ctx.timer("overdue", _PATIENCE * self._retry, True)  # the node was down

        self._step.tell("device.unconfirmed", state.wanted, notify=not state.unconfirmed)
        state.unconfirmed = self._step.declared
        if self._step.declared:
            self._ctx.timer("overdue", MAX_DELAY)
        else:  # its reports no longer arrive
            self._stop(None)

    def _send(self, left: float) -> None:
        state, ctx, command = self._state, self._ctx, self._driver.command
        delay = self._backoff(state.repeats, MAX_DELAY)
        at_rest = left == math.inf
        self._await()
        self._cancel_call()

        try:
            payload = self._driver.encode(state.wanted, 0 if at_rest else math.ceil(left))
            if isinstance(command, str):
                # A queued message cannot be withdrawn, so that of a hold must not outlast a release for long.
                life = delay if at_rest else min(self._retry, left)
                ctx.publish(topic_of(command, self._step.device), payload, expires_in=life)
            else:
                ctx.tool(command, timeout=min(MAX_DELAY, left))(self._step.device, payload)
                state.call = ctx._reply.fields["calls"][-1]["id"] = f"command-{ctx._step}"
        except Exception as error:  # a failed step would lose its timer, and with it the return to rest
            print(f"cannot command {ctx.original_name}: {_errors.last_line(error)}", file=sys.stderr)

        ctx.timer("repeat", MAX_DELAY if state.call else delay)

    def _await(self) -> None:
        if not self._state.awaiting:
            self._state.awaiting = True
            self._ctx.timer("overdue", _PATIENCE * self._retry)

    def _stop(self, value: Any) -> None:
        state = self._state
        if state.awaiting:
            self._ctx.cancel("repeat")
            self._ctx.cancel("overdue")
        if state.wanted is None:
            self._cancel_call()
        if state.unconfirmed:
            self._step.tell("device.confirmed", value)
        state.awaiting = state.unconfirmed = False

    def _cancel_call(self) -> None:
        if self._state.call:
            self._ctx._reply.add("cancel_calls", self._state.call)
            self._state.call = None

    def _backoff(self, count: int, limit: float) -> float:
        return min(self._retry * 2.0 ** min(count, 20), max(limit, self._retry))
