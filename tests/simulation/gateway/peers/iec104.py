"""One end of an IEC 60870-5-104 connection, written independently of the driver."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Iterator
from datetime import UTC, datetime

from tests.conformance.iec104_station import M_ME_TF_1, Connection


class Link(Connection):
    """A connection that counts frames in both directions."""

    acknowledged = 0  # the number of sent frames that the other end has acknowledged

    async def read(self, reader: asyncio.StreamReader) -> tuple[int, bytes]:
        """Return the function of a U frame or 0, and the ASDU of an I frame or nothing."""
        frame = await reader.readexactly((await reader.readexactly(2))[1])
        if frame[0] & 3 == 3:
            return frame[0], b""
        self.acknowledged = int.from_bytes(frame[2:4], "little") >> 1
        if not frame[0] & 1:
            self.received += 1
            self.writer.write(struct.pack("<BBHH", 0x68, 4, 1, self.received << 1))
        return 0, frame[4:]

    def control(self, function: int) -> None:
        self.writer.write(bytes([0x68, 4, function, 0, 0, 0]))


def encode_float(address: int, number: float, time_ms: int | None = None) -> bytes:
    element = address.to_bytes(3, "little") + struct.pack("<fx", number)
    if time_ms is None:
        return element
    t = datetime.fromtimestamp(time_ms // 1000, UTC)
    return element + struct.pack("<H5B", time_ms % 60_000, t.minute, t.hour, t.day, t.month, t.year % 100)


def decode_floats(asdu: bytes) -> Iterator[tuple[int, float, int, int | None, bool]]:
    """Yield each object's address, value, flags, time in ms if it has one, and whether that is valid."""
    at, address = 6, 0
    for index in range(asdu[1] & 0x7F):
        if index and asdu[1] & 0x80:
            address += 1
        else:
            address, at = int.from_bytes(asdu[at : at + 3], "little"), at + 3
        number, flags = struct.unpack_from("<fB", asdu, at)
        at, time_ms, is_time_valid = at + 5, None, False
        if asdu[0] == M_ME_TF_1:
            ms, minute, hour, day, month, year = struct.unpack_from("<H5B", asdu, at)
            at += 7
            start = datetime(2000 + year, month, day & 31, hour & 31, minute & 63, tzinfo=UTC)
            time_ms, is_time_valid = int(start.timestamp()) * 1000 + ms, not minute & 0x80
        yield address, number, flags, time_ms, is_time_valid
