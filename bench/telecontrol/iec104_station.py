"""An IEC 104 controlled station that sends M_ME_NC_1 as fast as it is acknowledged, and checks nothing else.

    python -m bench.telecontrol.iec104_station POINTS PACKED

PACKED is the number of objects per ASDU, 1 to 30. Interrogations get only a confirmation and a termination.
The program prints its port, then the number of acknowledged values ten times a second.
"""

from __future__ import annotations

import asyncio
import struct
import sys
import time
from typing import Any, Final

import msgspec

from gateway.aio.host.loop import run

K: Final = 12  # maximum number of unacknowledged frames, as the standard recommends
STATION: Final = 47
_HEAD: Final = struct.Struct("<BBHH").pack
EVERY_S: Final = 0.1
_INTERROGATION: Final = 100
_CONFIRMED: Final = {0x07: 0x0B, 0x13: 0x23, 0x43: 0x83}  # STARTDT, STOPDT, TESTFR


class StationTotals(msgspec.Struct):
    """The running totals that the station prints."""

    port: int = 0
    acknowledged: int = 0  # number of acknowledged values
    connections: int = 0
    t_ns: int = 0


def build_asdus(points: int, packed: int) -> list[bytes]:
    """Build ASDUs that cover all points.

    They are built in advance so that the sender is not the bottleneck.
    """
    encoded = []
    for first in range(1, points + 1, packed):
        rows = [struct.pack("<HBfB", at & 0xFFFF, at >> 16, at, 0) for at in range(first, first + packed)]
        encoded.append(struct.pack("<BBBBH", 13, packed, 3, 0, STATION) + b"".join(rows))
    return encoded


class StationConnection(asyncio.Protocol):
    """The station's side of one connection."""

    def __init__(self, counts: StationTotals, points: int, packed: int) -> None:
        self._counts, self._packed = counts, packed
        self._rest = b""
        self._sent = self._confirmed = self._received = 0
        self._next = 0  # index of the next ASDU; wraps around
        self._asdus = build_asdus(points, packed)
        self._started = False

    def connection_made(self, transport: Any) -> None:
        """Count the connection. Nothing is sent until STARTDT arrives."""
        self._transport = transport
        self._counts.connections += 1

    def data_received(self, data: bytes) -> None:
        """Handle the received frames, then fill the send window."""
        data = self._rest + data
        while len(data) > 1 and len(data) >= 2 + data[1]:
            frame, data = data[: 2 + data[1]], data[2 + data[1] :]
            self._handle_frame(frame)
        self._rest = data
        if self._started:
            self._fill_send_window()

    def _handle_frame(self, frame: bytes) -> None:
        control = frame[2]
        if control & 3 == 3:
            self._started |= control == 0x07
            self._transport.write(bytes((0x68, 4, _CONFIRMED[control], 0, 0, 0)))
            return
        confirmed = frame[4] >> 1 | frame[5] << 7
        more = (confirmed - self._confirmed) % 32768
        self._confirmed = confirmed
        self._counts.acknowledged += more * self._packed
        if not control & 1:
            self._received += 1
            asdu = bytearray(frame[6:])
            asdu[2] = 7
            self._send_asdu(bytes(asdu))
            if asdu[0] == _INTERROGATION:
                asdu[2] = 10
                self._send_asdu(bytes(asdu))

    def _fill_send_window(self) -> None:
        out, asdus, received = [], self._asdus, self._received % 32768 << 1
        for _ in range(K - (self._sent - self._confirmed) % 32768):
            asdu = asdus[self._next]
            self._next = (self._next + 1) % len(asdus)
            out.append(_HEAD(0x68, 4 + len(asdu), self._sent << 1, received))
            out.append(asdu)
            self._sent = (self._sent + 1) % 32768
        if out:
            self._transport.write(b"".join(out))

    def _send_asdu(self, asdu: bytes) -> None:
        self._transport.write(self._encode_frame(asdu))

    def _encode_frame(self, asdu: bytes) -> bytes:
        sent, received = self._sent, self._received % 32768
        self._sent = (sent + 1) % 32768
        return _HEAD(0x68, 4 + len(asdu), sent << 1, received << 1) + asdu


async def run_station(points: int, packed: int) -> None:
    """Serve clients and print the totals until terminated."""
    counts = StationTotals()
    server = await asyncio.get_running_loop().create_server(
        lambda: StationConnection(counts, points, packed), "127.0.0.1", 0
    )
    counts.port = server.sockets[0].getsockname()[1]
    while True:
        counts.t_ns = time.monotonic_ns()
        print(msgspec.json.encode(counts).decode(), flush=True)
        await asyncio.sleep(EVERY_S)


if __name__ == "__main__":
    run(run_station(int(sys.argv[1]), int(sys.argv[2])))
