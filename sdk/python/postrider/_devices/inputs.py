"""Takes one input of a device's run, and tells confirmations, contradictions, cut-offs and changes by hand apart."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from .._agents.handler import CONNECTED
from .._base import time as _time
from .._base.errors import Refused
from .._base.json import Object
from .commands import Commands
from .driver import check_value, same
from .holds import Holds
from .state import Hold
from .step import Step

_CANCEL = "postrider.run.cancel"
TYPES = ("hold", "release", "end", "repeat", "overdue", _CANCEL)


class Inputs:
    def __init__(self, step: Step) -> None:
        self._step, self._state = step, step.state
        self._holds = Holds(step)
        self._commands = Commands(step, self._holds)

    def take(self, input: Object) -> None:
        step, state, holds = self._step, self._state, self._holds
        if step.ctx.tenant != "default" or not (step.declared or state.sent_at or state.holds or state.by_hand):
            runs = f"{step.group.run_of('NAME')} in the tenant default"
            raise Refused(f"{step.ctx.original_name} is not a declared device; the runs are {runs}", "no such device")

        self._settle()
        self._dispatch(input["type"], input["data"], input.get("from", {}).get("run", "an operator"))
        holds.expire(step.now)
        self._commands.update(holds.decide())

        if state.by_hand:
            holds.took_effect(state.by_hand.value)
        elif state.confirmed_at:
            holds.took_effect(state.wanted)

    def _dispatch(self, type: str, data: Any, sender: str) -> None:
        state, holds, commands = self._state, self._holds, self._commands
        if type == "hold":
            holds.expire(self._step.now)
            holds.add(self._read_hold(data, sender))
        elif type == "release":
            holds.end(sender, "released")
        elif type == _CANCEL:
            holds.release_all()
        elif type == "end":
            holds.end(data)
        elif type == "repeat":
            commands.repeat(correction=data is True)
        elif type == "overdue":
            commands.overdue(extended=data is True)
        elif type == CONNECTED:
            commands.restart()
            if state.unconfirmed:  # a node that restarts forgets its failures
                commands.overdue()
        elif type == "mqtt.message":
            self._report(data)
        else:
            commands.finish_call(data["id"], data["status"] == "ok")

    def _read_hold(self, data: Any, sender: str) -> Hold:
        try:
            seconds, arrived = _time.seconds(data["duration"]), self._step.now - self._step.ctx.late
            until = _time.parse(data["until"]) if "until" in data else arrived + timedelta(seconds=seconds)
            return Hold(sender, check_value("the value", data["value"]), until, seconds)
        except (KeyError, TypeError, ValueError):
            raise Refused('a hold needs data such as {"value": "ON", "duration": "1h"}', "invalid hold") from None

    def _settle(self) -> None:
        """Once a confirmation has stood for a while, no answer to an earlier command is expected."""
        step, state = self._step, self._state
        if state.awaiting or not state.confirmed_at:
            return

        if step.since(state.confirmed_at) >= step.group.retry:
            state.in_flight, state.corrections = [], 0
        if not state.in_flight and not state.holds and step.group.rest is None:
            state.previous = state.wanted = None

    def _report(self, message: Object) -> None:
        step, state = self._step, self._state
        value = step.group.driver.decode(message)
        if value is None:
            return
        if message.get("retained"):  # of any age, so it is neither a confirmation nor a change
            if state.wanted is None:
                state.reported = value
            return

        # After a restore, a change may be due to a command of the lost history.
        is_known = state.reported_on == step.ctx._branch
        uncommanded = not same(value, state.reported) and not self._match_command(value)
        state.reported, state.reported_on = value, step.ctx._branch

        if same(value, state.wanted):
            self._confirm()
        elif uncommanded and self._end_by_auto_off(value):
            return
        elif uncommanded and step.group.by_hand and is_known and not self._commands.just_sent():
            self._holds.set_by_hand(value, step.group.by_hand)
        elif uncommanded and not step.group.by_hand and self._is_cut_off(value):
            self._holds.cut_off()
        elif state.wanted is not None:
            self._commands.correct()

    def _match_command(self, value: Any) -> bool:
        """Takes a change as the answer to the oldest command that explains it, and reports whether there is one."""
        in_flight = self._state.in_flight
        for i, commanded in enumerate(in_flight):
            if same(commanded, value):
                del in_flight[: i + 1]
                return True
        return False

    def _confirm(self) -> None:
        step, state = self._step, self._state
        may_be_older = len(state.in_flight) > 1 and step.since(state.replaced_at) < step.group.retry
        if not may_be_older and not state.call:
            self._commands.confirm()

    def _is_cut_off(self, value: Any) -> bool:
        return bool(self._state.confirmed_at and self._holds.last_of_wanted()) and same(value, self._step.rest)

    def _end_by_auto_off(self, value: Any) -> bool:
        """Ends the holds if the device returns to rest at their deadline. Its own timer may be a little fast."""
        step, hold = self._step, self._holds.last_of_wanted()
        if hold is None or not same(value, step.rest):
            return False

        tolerance = 1 + hold.seconds / 100 if step.group.driver.payload else 0
        if self._holds.seconds_left(hold) > tolerance:
            return False
        self._holds.expire(hold.until)
        return True
