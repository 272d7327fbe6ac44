"""A simulated CPU that serves batch reads and writes in the binary 3E frame."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from drivers.slmp.variable import Variable, with_bits
from drivers.slmp.wire import frames as wire
from drivers.slmp.wire.devices import BY_CODE, DeviceType, Series
from drivers.slmp.wire.end_codes import EndCodeError
from drivers.slmp.wire.frames import COMMAND, HEADER, Batch

_POINTS: Final = 8192  # of each device, unless a variable needs more
_BAD_COUNT, _BAD_ADDRESS, _BAD_COMMAND, _BAD_CONTENTS, _BAD_LENGTH = 0xC051, 0xC056, 0xC059, 0xC05C, 0xC061


class Controller:
    """The memory of a CPU in RUN. Unlike a real one, it accepts several clients on a port."""

    def __init__(self, series: Series) -> None:
        self.series: Final = series
        self.memory: Final = {
            device: bytearray(_POINTS * device.point_bits // 8) for device in BY_CODE.values()
        }
        self.requests = 0
        self.writers: Final[set[asyncio.StreamWriter]] = set()

    def set(self, variable: Variable, data: bytes) -> None:
        """Store a variable's data as the program would, and extend its device if necessary."""
        memory = self.memory[variable.at.device]
        memory += bytes(max(0, 2 * variable.words(self.series).stop - len(memory)))
        self._store(variable.at.device, variable.bits(self.series), data)

    def _store(self, device: DeviceType, bits: range, data: bytes) -> None:
        memory, cells = self.memory[device], slice(bits.start // 8, (bits.stop + 7) // 8)
        memory[cells] = with_bits(memory[cells], bits.start % 8, len(bits), data)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Respond to a client until it disconnects or sends another kind of frame."""
        self.writers.add(writer)
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            while (header := await reader.readexactly(HEADER.size)).startswith(wire.REQUEST):
                writer.write(self.respond(header + await reader.readexactly(HEADER.unpack(header)[2])))
                await writer.drain()
        self.writers.discard(writer)

    def respond(self, frame: bytes) -> bytes:
        """Return the response to a request."""
        self.requests += 1
        route, request = frame[2 : HEADER.size - 2], frame[HEADER.size :].ljust(COMMAND.size, b"\0")
        _, command, subcommand = COMMAND.unpack_from(request)
        try:
            body = b"\0\0" + self._execute(command, subcommand, request[COMMAND.size :])
        except EndCodeError as error:
            body = error.code.to_bytes(2, "little") + route + request[2 : COMMAND.size]
        return HEADER.pack(wire.RESPONSE, route, len(body)) + body

    def _execute(self, command: int, subcommand: int, data: bytes) -> bytes:
        if command == wire.READ_TYPE_NAME:
            return b"SIMULATOR".ljust(wire.TYPE_NAME_BYTES - 2) + bytes(2)
        flags = wire.IN_BITS | wire.LONG_ADDRESS * (self.series == "iq-r")
        if command not in {wire.READ, wire.WRITE} or subcommand & ~flags:
            raise EndCodeError(_BAD_COMMAND)
        try:
            batch, values = Batch.parse(subcommand, data)
        except KeyError:
            raise EndCodeError(_BAD_CONTENTS) from None
        bits = self._bits_of(batch)
        size = (batch.size + 1) // 2 if batch.is_in_bits else 2 * batch.size
        if len(values) != (size if command == wire.WRITE else 0):
            raise EndCodeError(_BAD_LENGTH)
        if command == wire.READ:
            cells = self.memory[batch.device][bits.start // 8 : (bits.stop + 7) // 8]
            number = int.from_bytes(cells, "little") >> bits.start % 8 & (1 << len(bits)) - 1
            return wire.pack_bits(number, len(bits)) if batch.is_in_bits else number.to_bytes(size, "little")
        if batch.is_in_bits:
            if (digits := values.hex()[: batch.size]).strip("01"):
                raise EndCodeError(_BAD_CONTENTS)
            values = int(digits[::-1], 2).to_bytes(size, "little")
        self._store(batch.device, bits, values)
        return b""

    def _bits_of(self, batch: Batch) -> range:
        if batch.is_in_bits and batch.device.point_bits > 1:
            raise EndCodeError(_BAD_CONTENTS)
        if not 1 <= batch.size <= (wire.BITS_MAX if batch.is_in_bits else wire.WORDS_MAX):
            raise EndCodeError(_BAD_COUNT)
        first = batch.head * batch.device.point_bits
        bits = range(first, first + batch.size * (1 if batch.is_in_bits else 16))
        if bits.stop > 8 * len(self.memory[batch.device]):
            raise EndCodeError(_BAD_ADDRESS)
        return bits
