"""Polls holding registers over Modbus TCP, and publishes the readings."""

import math
from datetime import timedelta

from pymodbus.client import ModbusTcpClient

from postrider import App, Context, Failure, Result, on
from settings import Modbus, load, on_each

app = App(strict=True)
SENSORS = load(app, Modbus)


@app.tool(concurrency=1)  # many devices accept only one connection
def read_sensor(sensor: Modbus) -> float:
    count = 2 if sensor.type.endswith("32") else 1
    with ModbusTcpClient(sensor.host, port=sensor.port, timeout=2, retries=0) as client:
        reply = client.read_holding_registers(sensor.address, count=count, device_id=sensor.device_id)
    if reply.isError():
        raise Failure(f"{sensor.name}: Modbus exception {reply.exception_code}")

    value = client.convert_from_registers(reply.registers, client.DATATYPE[sensor.type.upper()])
    if not isinstance(value, int | float) or not math.isfinite(value):
        raise Failure(f"{sensor.name}: {value} is not a reading")
    return round(value * sensor.scale, 6)


@app.agent(pure=True, unattended=True)
class Meter:
    @on_each(SENSORS, connect=True)
    @on_each(SENSORS, schedule="@every 30s")  # the next tick is the retry
    def poll(self, ctx: Context) -> None:
        ctx.call(read_sensor, SENSORS[ctx.original_name], timeout="25s")

    @on(result=read_sensor)  # the node logs and counts the failures
    def reading(self, ctx: Context, result: Result) -> None:
        if result.ok and ctx.late < timedelta(seconds=30):
            ctx.publish(SENSORS[ctx.original_name].topic, result.result, expires_in="30s")


if __name__ == "__main__":
    app.main()
