"""Announces the sensors of modbus.py to Home Assistant, and withdraws those that an edit has removed."""

from dataclasses import field

from house import app
from postrider import Context, on
from settings import Modbus, load

SENSORS = load(app, Modbus)


@app.agent(pure=True, unattended=True)
class Discovery:
    announced: set[str] = field(default_factory=set)

    @on(connect=True)  # a broker that restarts may lose its retained messages
    @on("homeassistant/status", retained=False, latest=True)  # Home Assistant reports its restarts here
    def announce(self, ctx: Context) -> None:
        previous, self.announced = self.announced, set()
        for sensor in SENSORS.values():
            topic = f"homeassistant/sensor/postrider_{sensor.id}/config"
            config = {
                "name": sensor.name,
                "unique_id": f"postrider_{sensor.id}",
                "state_topic": sensor.topic,
                "unit_of_measurement": sensor.unit,
                "device_class": sensor.device_class,
                "state_class": sensor.state_class,
                "expire_after": 100,  # seconds: unavailable after three missed polls, whatever has failed
            }
            ctx.publish(topic, {key: value for key, value in config.items() if value}, retain=True)
            self.announced.add(topic)

        for topic in sorted(previous - self.announced):
            ctx.publish(topic, "", retain=True)


if __name__ == "__main__":
    app.main()
