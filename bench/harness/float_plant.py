"""Modbus devices with 1,000 floats each, all of which change with every scan. It runs as a separate process.

    python -m bench.harness.float_plant DEVICES

It prints a port for each device. A read of address 0 starts the device's next scan, which is the slice of
`FLOATS` at `compute_position`.
"""

from __future__ import annotations

import asyncio
import json
import struct
import sys
from typing import Final, cast

from bench.harness.formula import SERIES, compute_position

TAGS: Final = 1000
# distinct readings from 100.00 to 755.35, as float32
FLOATS: Final = b"".join([struct.pack(">f", 100 + value / 100) for value in SERIES + SERIES[:TAGS]])
_REQUEST: Final = struct.Struct(">HHHBBHH")
_RESPONSE: Final = struct.Struct(">HHHBBB")


class _Device(asyncio.Protocol):
    def __init__(self) -> None:
        self._input = b""
        self._scan = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        data, responses = self._input + data, []
        end = len(data) - len(data) % _REQUEST.size
        for transaction, _, _, unit, function, address, count in _REQUEST.iter_unpack(data[:end]):
            self._scan += address == 0
            start = 4 * compute_position(self._scan, unit=unit) + 2 * address
            head = _RESPONSE.pack(transaction, 0, 3 + 2 * count, unit, function, 2 * count)
            responses.append(head + FLOATS[start : start + 2 * count])
        self._input = data[end:]
        self._transport.write(b"".join(responses))


async def _serve(devices: int) -> None:
    loop = asyncio.get_running_loop()
    servers = [await loop.create_server(_Device, "127.0.0.1", 0) for _ in range(devices)]
    print(json.dumps({"ports": [server.sockets[0].getsockname()[1] for server in servers]}), flush=True)
    await servers[0].serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1])))
