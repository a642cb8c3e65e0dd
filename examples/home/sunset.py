"""Keeps a lamp on from sunset until a fixed time, or until sunrise if that is earlier.

It checks the sun's elevation, because a polar day has no time of sunset. In a polar night, the lamp is on from noon.
"""

from datetime import datetime, timedelta

from astral import Observer
from astral.sun import elevation

from postrider import App, Context, on
from settings import Sunset, load

app = App(strict=True)
PLACES = load(app, Sunset)
HORIZON = -0.833  # the elevation of the sun's center at sunset, in degrees


@app.agent(pure=True, unattended=True)
class EveningLight:
    @on(connect=True)
    @on(schedule="*/5 * * * *")
    def command(self, ctx: Context) -> None:
        for place in PLACES.values():
            dark = elevation(Observer(place.latitude, place.longitude), ctx.now, with_refraction=False) < HORIZON

            day = (ctx.now.astimezone(place.zone) - timedelta(hours=12)).date()  # of the last noon
            off = datetime.combine(day, place.off, place.zone)
            if off.hour < 12:
                off += timedelta(days=1)

            ctx.publish(f"{place.lamp}/set", {"state": "ON" if dark and ctx.now < off else "OFF"}, expires_in="1m")


if __name__ == "__main__":
    app.main()
