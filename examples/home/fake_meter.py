"""A Modbus server for trying modbus.py without a meter. Usage: python3 fake_meter.py [PORT]"""

import math
import sys

from pymodbus.server import StartTcpServer
from pymodbus.simulator import DataType, SimData, SimDevice

REGISTERS = [
    SimData(100, values=-12345, datatype=DataType.INT32),
    SimData(102, values=50000, datatype=DataType.UINT16),
    SimData(103, values=[230.5, math.nan], datatype=DataType.FLOAT32),
    SimData(107, values=[0x80000000, 0x7FFFFFFF, 0xFFFFFFFF, 0x7F7FFFFF], datatype=DataType.UINT32),  # sentinels
]

if __name__ == "__main__":
    port = int(sys.argv[1]) if len(sys.argv) > 1 else 5020
    StartTcpServer(SimDevice(1, REGISTERS), address=("127.0.0.1", port))
