"""What the recipes share: the app, zigbee2mqtt's topics, and the messages for people about devices."""

from dataclasses import dataclass, field
from typing import Any

from postrider import App, Context, DeviceNotice, Devices, on
from settings import BASE_TOPIC, NOTIFY

app = App()


class Notices:
    """Tells people of the faults of devices."""

    @on("device.unconfirmed")
    @on("device.confirmed")
    @on("device.cut_off")
    @on("device.hold_missed")
    def tell(self, ctx: Context, notice: DeviceNotice) -> None:
        if notice.reason in ("", "late", "restored", "unknown_value"):  # the others are intended or already reported
            ctx.publish(NOTIFY, notice.text)


def zigbee_devices(
    name: str, devices: list[str], field: str = "state", notices: type[Notices] = Notices, **options: Any
) -> Devices:
    """Calls app.devices for devices of zigbee2mqtt, and declares the agent that gets their notices."""
    app.agent(name=f"{name}_notices", pure=True, unattended=True)(notices)  # one each, so that recipes can be apps

    topic = BASE_TOPIC + "/{}"
    return app.devices(
        name, devices, command=f"{topic}/set", report=topic, field=field, notify=f"{name}_notices", **options
    )


@dataclass
class Reader:
    """The base of an agent that reads sensors, whose fields have other names in some models."""

    checked: set[str] = field(default_factory=set)  # topics

    def expect(self, ctx: Context, what: str, found: bool) -> None:
        """Tells people if a device's first report lacks what the recipe needs."""
        if not found and ctx.topic not in self.checked:
            ctx.publish(NOTIFY, f"{ctx.topic} has not reported {what} so far")
        self.checked.add(ctx.topic)
