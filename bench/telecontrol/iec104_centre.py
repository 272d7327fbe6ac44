"""A minimal IEC 104 control centre that counts and acknowledges objects without checking their content.

    python -m bench.telecontrol.iec104_centre PORT

It prints the number of objects received ten times a second.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any, Final

import msgspec

from gateway.aio.host.loop import run

W: Final = 8  # acknowledge after this many frames, as the standard recommends
EVERY_S: Final = 0.1
STARTDT: Final = bytes((0x68, 4, 0x07, 0, 0, 0))
_CONFIRMED: Final = {0x43: 0x83}  # TESTFR


class ControlCentreConnection(asyncio.Protocol):
    """The control centre's side of one connection."""

    def __init__(self) -> None:
        self.values = 0
        self._rest = b""
        self._frames = self._acknowledged = 0

    def connection_made(self, transport: Any) -> None:
        """Start data transfer with STARTDT."""
        self._transport = transport
        transport.write(STARTDT)

    def data_received(self, data: bytes) -> None:
        """Count the objects of each frame."""
        data = self._rest + data
        at, end = 0, len(data)
        while at + 1 < end and (stop := at + 2 + data[at + 1]) <= end:
            if not data[at + 2] & 1:
                self._frames += 1
                self.values += data[at + 7] & 0x7F
            elif data[at + 2] in _CONFIRMED:
                self._transport.write(bytes((0x68, 4, _CONFIRMED[data[at + 2]], 0, 0, 0)))
            at = stop
        self._rest = data[at:]
        if self._frames - self._acknowledged >= W:
            self._acknowledged = self._frames
            self._transport.write(b"\x68\x04\x01\x00" + (self._frames % 32768 << 1).to_bytes(2, "little"))


async def main() -> None:
    """Connect and print the object count until terminated."""
    _, centre = await asyncio.get_running_loop().create_connection(
        ControlCentreConnection, "127.0.0.1", int(sys.argv[1])
    )
    while True:
        await asyncio.sleep(EVERY_S)
        line = msgspec.json.encode({"values": centre.values, "t_ns": time.monotonic_ns()})
        sys.stdout.write(line.decode() + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    run(main())
