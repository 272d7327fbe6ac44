"""Load generator for a Modbus server: each client sends its next request on response, and verifies every
response.

    python -m bench.fieldbus.modbus_masters PORT CLIENTS REGISTERS

The registers must be a slice of the plant's series. The counts are printed ten times a second until
terminated.

    python -m bench.fieldbus.modbus_masters pymodbus|pymodbus-asyncio REGISTERS

This form runs a pymodbus server with those registers, on uvloop or asyncio's default loop, and prints its
port.
"""

from __future__ import annotations

import asyncio
import json
import struct
import sys
import time
from typing import Any, Final

import msgspec

from bench.harness.formula import POSITION, SERIES, Mode, compute_registers
from gateway.aio.host.loop import run

UNIT: Final = 1
EVERY_S: Final = 0.1
_SERIES_BYTES: Final = struct.pack(f">{len(SERIES)}H", *SERIES)


class ClientTotals(msgspec.Struct):
    """The totals across all clients."""

    answers: int = 0
    wrong: int = 0  # including exception responses
    moves: int = 0  # responses whose values differed from the previous one
    lost: int = 0  # lost connections
    t_ns: int = 0


class MasterConnection(asyncio.Protocol):
    """One client connection with one request in flight."""

    def __init__(self, counts: ClientTotals, registers: int) -> None:
        self._counts, self._rest, self._last = counts, b"", b""
        self._size = 9 + 2 * registers
        self._request = struct.pack(">HHHBBHH", 7, 0, 6, UNIT, 3, 0, registers)
        self._head = struct.pack(">HHHBBB", 7, 0, 3 + 2 * registers, UNIT, 3, 2 * registers)

    def connection_made(self, transport: Any) -> None:
        """Send the first request."""
        self._transport = transport
        transport.write(self._request)

    def data_received(self, data: bytes) -> None:
        """Verify a response and send the next request."""
        data = self._rest + data
        if len(data) < self._size and data[7:8] in {b"", b"\x03"}:
            self._rest = data
            return
        self._rest = b""
        self._transport.write(self._request)
        counts = self._counts
        counts.answers += 1
        if data == self._last:
            return
        self._last = data
        counts.moves += 1
        position = 2 * POSITION[data[9] << 8 | data[10]] if len(data) > 10 else 0
        counts.wrong += data != self._head + _SERIES_BYTES[position : position + self._size - 9]

    def connection_lost(self, _error: Exception | None) -> None:
        """Count the loss. Only the server ever closes the connection."""
        self._counts.lost += 1


async def run_clients(port: int, clients: int, registers: int) -> None:
    """Run the clients and print the totals until terminated."""
    counts = ClientTotals()
    loop = asyncio.get_running_loop()
    for _ in range(clients):
        await loop.create_connection(lambda: MasterConnection(counts, registers), "127.0.0.1", port)
    while True:
        await asyncio.sleep(EVERY_S)
        counts.t_ns = time.monotonic_ns()
        print(msgspec.json.encode(counts).decode(), flush=True)


async def run_pymodbus_server(registers: int) -> None:
    """Run a pymodbus server with one unit until terminated."""
    from pymodbus.server import ModbusTcpServer
    from pymodbus.simulator import DataType, SimData, SimDevice

    values = compute_registers(0, unit=1, count=registers, mode=Mode.ALL)
    bits = [SimData(0, values=[False] * 16, datatype=DataType.BITS)]
    register_data = [SimData(0, values=list(values), datatype=DataType.REGISTERS)]
    device = SimDevice(id=1, simdata=(bits, bits, register_data, register_data))
    server: Any = ModbusTcpServer(device, address=("127.0.0.1", 0))
    await server.listen()
    print(json.dumps({"port": server.transport.sockets[0].getsockname()[1]}), flush=True)
    await asyncio.get_running_loop().create_future()


def main() -> None:
    """Run the clients or the pymodbus server, depending on the arguments."""
    if sys.argv[1].startswith("pymodbus"):
        start = asyncio.run if sys.argv[1] == "pymodbus-asyncio" else run
        start(run_pymodbus_server(int(sys.argv[2])))
        return
    port, clients, registers = map(int, sys.argv[1:4])
    run(run_clients(port, clients, registers))


if __name__ == "__main__":
    main()
