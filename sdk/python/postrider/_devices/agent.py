"""The agent of a group of devices. The node takes its steps, and asks the app only for the results of its functions."""

from collections.abc import Callable
from typing import Any

from .._agents.effects import Effects, Reply
from .._agents.subscription import Options, Schedule, Subscription
from .._agents.tool import Tools
from .._base import json as _json
from .._base.errors import Broken, Refused
from .._base.json import Object
from .group import Group, Value, check_value, topic_of
from .notice import NOTICES

_EDITED = "an edit has removed the function since the node read the declaration"


class DeviceAgent:
    kind = "handler"
    pure = True
    unattended = True

    def __init__(self, group: Group, tools: Tools) -> None:
        group.check(tools)
        self.name, self._group, self._tools = group.name, group, tools

    def describe(self) -> Object:
        """Also tries the command for rest. An agent process does not, or a faulty function would stop the whole app."""
        group = self._group
        if group.rest is not None:
            for device in group.devices:
                self._check_rest(device, group.rest)

        declaration = {
            "names": list(group.devices),
            "command": None if callable(group.command) else group.command,
            "tool": self._tools.find(group.command).name if callable(group.command) else None,
            "report": group.report,
            "field": group.field,
            "rest": group.rest,
            "words": group.words(),
            "reads": callable(group.reads),
            "payload": group.payload is not None,
            "by_hand_ms": round(group.by_hand * 1000),
            "retry_ms": round(group.retry * 1000),
            "travel_ms": round(group.travel * 1000),
            "tolerance": group.tolerance,
            "report_on_change": group.report_on_change,
            "cut_off": group.cut_off,
            "notify": group.notify,
            "notified": self._notified(),
        }
        return {name: value for name, value in declaration.items() if value is not None}

    def inputs(self) -> list[Object]:
        return []  # they come from Devices

    def results(self) -> list[str]:
        return ["*"]

    def rules(self, kind: str) -> list[tuple[str, str]]:
        """Connects each run by name, because a restored backup or a new card may lack it."""
        return [("", self._group.run_of(device)) for device in self._in_order()] if kind == "connect" else []

    def schedules(self) -> list[Schedule]:
        return []

    def subscriptions(self) -> list[Subscription]:
        group = self._group
        if group.report is None:
            return []

        options = Options(retained=group.rest is None or group.report_on_change)
        return [Subscription(topic_of(group.report, d), self.name, group.run_of(d), options) for d in self._in_order()]

    def hints(self) -> list[Any]:
        """Has no types to return, but checks what the program may define after the devices."""
        group = self._group
        if group.notify is not None and not self._notified():
            raise TypeError(f"notify must name an agent of the app that handles one of {', '.join(NOTICES)}")
        return []

    def step(self, request: Object, heartbeat: Callable[[], None]) -> Object:
        input = request["input"] or {}
        if input.get("type") == "postrider.device.reads":
            return {"state": self._read(input["data"])}
        if input.get("type") != "postrider.device.payload":
            raise Broken("this SDK needs Postrider 0.7.0 or later, which runs the rules of its devices")

        device = input["data"]["device"]
        payload = self._payload(input["data"]["value"], input["data"]["seconds"])
        if callable(command := self._group.command):
            return {"calls": [self._call(command, device, payload)]}

        if self._group.payload is None:
            raise Refused(_EDITED)
        reply = Reply()
        Effects(request, reply, self._tools).publish(topic_of(command, device), payload)
        return reply.fields

    def _in_order(self) -> list[str]:
        """The order shows in a Sim's messages, which the tests of apps compare."""
        return sorted(self._group.devices, reverse=True)

    def _notified(self) -> list[str]:
        handled = getattr(self._tools.agents.get(self._group.notify or ""), "by_type", {})
        return [type for type in NOTICES if type in handled]

    def _read(self, report: Any) -> Value | None:
        if not callable(self._group.reads):
            raise Refused(_EDITED)

        meaning = self._group.reads(report)
        try:
            return None if meaning is None else check_value("a reported value", meaning)
        except TypeError as error:
            raise Refused(str(error), "the report has no usable value") from None

    def _payload(self, value: Value, seconds_left: int) -> Any:
        """Returns the payload of a command, or the second argument of the tool."""
        if self._group.payload is None:
            return value

        payload = self._group.payload(value, seconds_left)
        if payload is None:
            raise TypeError(f"payload returned nothing for {value!r}")
        return payload

    def _call(self, tool: Callable[..., Any], device: str, payload: Any) -> Object:
        request = self._tools.request(tool, (device, payload), {})
        return {"tool": request.name, "args": self._tools.encode(request)}

    def _check_rest(self, device: str, rest: Value) -> None:
        """Keeps an app from starting if it could switch a device on, but not off."""
        try:
            payload = self._payload(rest, 0)
            _json.encode(payload, path="payload")
            if callable(self._group.command):
                self._call(self._group.command, device, payload)
        except Exception as error:
            raise TypeError(f"cannot command {self.name} {device} to {rest!r}: {error}") from error
