"""Polls holding registers over Modbus TCP, and publishes the readings."""

import math
import sys
from datetime import timedelta
from importlib.util import find_spec

from house import app
from postrider import Context, Failure, Result, on
from settings import Modbus, load, on_each

SENSORS = load(app, Modbus)
SENTINELS: dict[str, list[float]] = {  # what devices send in place of a reading, such as an inverter at night
    "int16": [-0x8000, 0x7FFF],
    "uint16": [0xFFFF],
    "int32": [-0x80000000, 0x7FFFFFFF],
    "uint32": [0xFFFFFFFF],
    "float32": [-3.4028234663852886e38, 3.4028234663852886e38],
}

if SENSORS and not find_spec("pymodbus"):
    sys.exit("the Modbus sensors need pymodbus; run: pip install -r requirements.txt")


@app.tool(concurrency=1)  # many devices accept only one connection
def read_sensor(sensor: Modbus) -> float | None:
    try:
        from pymodbus.client import ModbusTcpClient  # here, so that only the tools' process holds it in memory
        from pymodbus.pdu import PDUexception
    except ImportError as error:
        raise Failure(f"{sensor.name}: cannot import pymodbus: {error}") from None

    count = 2 if sensor.type.endswith("32") else 1
    with ModbusTcpClient(sensor.host, port=sensor.port, timeout=2, retries=0) as client:
        reply = client.read_holding_registers(sensor.address, count=count, device_id=sensor.device_id)
    if isinstance(reply, PDUexception):
        raise Failure(f"{sensor.name}: Modbus exception {reply.exception_code}")

    value = client.convert_from_registers(reply.registers, client.DATATYPE[sensor.type.upper()])
    sentinels = SENTINELS[sensor.type] if sensor.sentinels is None else sensor.sentinels
    if not isinstance(value, int | float) or not math.isfinite(value) or value in sentinels:
        return None  # a failure would degrade the node's health every night
    return round(value * sensor.scale, 6)


@app.agent(pure=True, unattended=True)
class Meter:
    @on_each(SENSORS, connect=True)
    @on_each(SENSORS, schedule="@every 30s")  # the next tick is the retry
    def poll(self, ctx: Context) -> None:
        ctx.call(read_sensor, SENSORS[ctx.original_name], timeout="25s")

    @on(result=read_sensor)  # the node logs and counts the failures
    def reading(self, ctx: Context, result: Result) -> None:
        if result.ok and result.result is not None and ctx.late < timedelta(seconds=30):
            ctx.publish(SENSORS[ctx.original_name].topic, result.result, expires_in="30s")


if __name__ == "__main__":
    app.main()
