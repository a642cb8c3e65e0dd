"""A device that a Sim plays."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._base import json as _json
from .._devices.agent import DeviceAgent
from .._devices.group import Value, check_value, same, topic_of
from . import refusals as _refusals

if TYPE_CHECKING:
    from .node import Node


class PlayedDevice:
    """A device that answers its commands. Sim.play returns it. A deploy does not change its topics or its reports."""

    def __init__(
        self, node: Node, devices: str, name: str, value: Value | None, reports: Callable[[Any], Any] | None
    ) -> None:
        agent = node.program.agents.get(devices)
        declared = agent.describe() if isinstance(agent, DeviceAgent) else {"names": []}
        self._label = f"{devices} {name}"
        if name not in declared["names"]:
            raise ValueError(f'the app has no device {devices!r}, {name!r}; name one as in play("valve", "2")')
        if "tool" in declared:
            raise ValueError(f"the tool {declared['tool']} is the device {self._label}; give it a fake instead")
        if declared["reads"] and reports is None:
            raise ValueError(f"{self._label} has a function for reads, so it needs its inverse as reports")
        if value is None and "rest" not in declared:
            raise ValueError(f"{self._label} has no rest, so it needs a value to begin with")

        self._node, self._declared, self._reports = node, declared, reports
        self._command_topic = topic_of(declared["command"], name)
        self._report_topic = topic_of(declared["report"], name)
        self._value = check_value("the value", declared["rest"] if value is None else value)
        self._online = False

    @property
    def value(self) -> Value:
        """The value that the device has now, whatever the node knows."""
        return self._value

    def set(self, value: Value) -> None:
        """Changes the value without a command, as a person or a fault does. The device reports it if it is online."""
        self._value = check_value("the value", value)
        self._report()
        self._node.settle()

    def offline(self) -> None:
        """Makes the device miss all commands, and report nothing."""
        self._online = False

    def online(self) -> None:
        """Connects the device, which reports its value."""
        self._online = True
        self._report()
        self._node.settle()

    def _receive(self, topic: str, wanted: Value) -> None:
        """Takes a message of the device's run, whose state has the commanded value."""
        if not self._online or topic != self._command_topic:
            return

        is_silent = self._declared["report_on_change"] and same(wanted, self._value)
        self._value = wanted
        if not is_silent:
            self._report()

    def _report(self) -> None:
        if not self._online:
            return

        report = self._word() if self._reports is None else self._reports(self._value)
        if "field" in self._declared:
            report = {self._declared["field"]: report}
        kind = "text" if isinstance(report, str) else "data"
        self._node.publish(self._report_topic, _refusals.payload_of({kind: _json.encode(report)}), False)

    def _word(self) -> Any:
        """Returns the first key of reads that means the value, or else the value."""
        for word, meaning in self._declared["words"]:
            if meaning is not None and same(meaning, self._value):
                return word

        if any(same(word, self._value) for word, _ in self._declared["words"]):
            raise ValueError(f"with its reads, no report of {self._label} means {self._value!r}")
        return self._value
