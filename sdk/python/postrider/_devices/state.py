"""The declaration of a group of devices, and the stored state of each."""

from collections.abc import Collection
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple, Optional

from .driver import Driver, Value


class Group(NamedTuple):
    name: str
    devices: Collection[str]
    driver: Driver
    rest: Optional[Value]
    by_hand: Optional[float]  # in seconds, as is retry
    retry: float
    notify: Optional[str]

    def run_of(self, device: str) -> str:
        return f"{self.name}-{device}"


@dataclass
class Hold:
    holder: str
    value: Any
    until: datetime
    seconds: float
    accounted: bool = False  # it has taken effect, or has been reported as missed


@dataclass
class DeviceState:
    # What the device should do
    wanted: Any = None  # None while it gets no commands
    holds: list[Hold] = field(default_factory=list)  # the newest is last
    by_hand: Optional[Hold] = None
    cut_off: bool = False  # until all holds have ended
    previous: Any = None  # takes the place of rest, from the first hold until the return is confirmed

    # What it has reported
    reported: Any = None
    reported_on: Optional[str] = None  # the branch, which a restore changes
    confirmed_at: Optional[datetime] = None  # of the wanted value
    unconfirmed: bool = False  # the app has been told

    # What it has been sent
    awaiting: bool = False
    sent_at: Optional[datetime] = None
    sent_until: Optional[datetime] = None  # the deadline in the last command
    replaced_at: Optional[datetime] = None  # when the previous value was last sent, if it had no confirmation
    in_flight: list[Any] = field(default_factory=list)  # the commanded changes that it may yet report, in order
    repeats: int = 0
    corrections: int = 0  # the repeats that contradicting reports have caused
    call: Optional[str] = None
