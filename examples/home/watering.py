"""Waters a bed on request, and tells people whether the valve was open for the whole time."""

from house import app, zigbee_devices
from postrider import Workflow
from settings import NOTIFY, Watering, load

BEDS = {bed.requests: bed for bed in load(app, Watering).values()}

# There is no by_hand, because a valve that powers up open must not stay so.
taps = zigbee_devices("tap", [bed.valve for bed in BEDS.values()], rest="OFF")


async def water(ctx: Workflow) -> None:
    bed = BEDS[ctx.topic]
    taps.hold(ctx, bed.valve, "ON", bed.duration)

    reason = await taps.ended(ctx, bed.valve)  # a request until then is skipped
    outcome = "has been watered" if reason == "expired" else f"was not watered in full ({reason})"
    ctx.publish(NOTIFY, f"{bed.name} {outcome}")


if BEDS:
    app.workflow(topic=list(BEDS), overlap=False, max_age="1m", unattended=True)(water)

if __name__ == "__main__":
    app.main()
