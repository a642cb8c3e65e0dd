"""What the node tells an app about its devices."""

from dataclasses import dataclass
from typing import Any

from .._base import aliases as _aliases

NOTICES = ("device.unconfirmed", "device.confirmed", "device.cut_off", "device.by_hand", "device.hold_missed")


@dataclass(frozen=True)
class DeviceNotice:
    """The data of the events of app.devices, and of the inputs for the agent that notify names."""

    devices: str
    """The name that was given to app.devices."""
    device: str
    value: Any
    text: str
    """A sentence for a person, such as: valve 2 has not confirmed CLOSE"""
    reason: str = ""
    """Why a hold was missed.

    It is late, restored, locked, unconfirmed, unknown_value, overridden, released, by_hand or cut_off.
    """


_aliases.add(__name__, "_devices.step")
