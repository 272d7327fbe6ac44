"""An in-memory S7 controller for tests in virtual time. Subclasses add the quirks of real controllers."""

from __future__ import annotations

import asyncio
import struct
from unittest.mock import patch

from tests.aio.memory import LoopClock
from tests.drivers.s7.s7_site import RunningDriver, parts_of
from tests.support.virtual_time import now_ns, run

RUN, STOP = 8, 4


class HangUp(Exception):
    """Raised by a simulated quirk to close the connection."""


class MemoryPlc:
    """A controller with data blocks and a PDU of 240 bytes."""

    tpdu_exponent = 10
    delay_s = 0.001  # of each request
    items_max = 255  # further items of a request are ignored
    reports_lengths = False  # as an S7-1200 or S7-1500

    def __init__(self, blocks):
        self.blocks = {number: bytearray(data) for number, data in blocks.items()}
        self.mode = RUN
        self.reads = self.writes = self.mode_requests = self.info_requests = self.connections = 0
        self.errors = {4: [], 5: []}  # header errors of the next reads and writes; 0 for none
        self.is_mute = False

    def packets(self, response):
        """Return the ISO data packets of a response, as pairs of data and end mark."""
        return [(response, True)]

    def mode_response(self, reference):
        record = bytes.fromhex("04240000 00140001 5144ff") + bytes([self.mode]) + bytes(16)
        return self.user_data(reference, struct.pack(">BBH", 0xFF, 9, len(record)) + record)

    def mode_error_response(self, reference):
        return self.user_data(reference, b"\x0a\0\0\0", error=0xD406)

    def info_response(self, reference, number):
        if not self.reports_lengths or number not in self.blocks:
            return self.user_data(reference, b"\x0a\0\0\0", error=0xD209 if self.reports_lengths else 0x8104)
        info = struct.pack(">12xH26xH36x", number, len(self.blocks[number]))
        return self.user_data(reference, struct.pack(">BBH", 0xFF, 9, len(info)) + info)

    def user_data(self, reference, data, error=0):
        parameters = bytes.fromhex("00011208128401010000") + error.to_bytes(2)
        return struct.pack(">BB2xHHH", 0x32, 7, reference, len(parameters), len(data)) + parameters + data

    def respond(self, request):
        """Return the response to an S7 PDU, or None to send no response."""
        assert len(request) <= 240
        kind, reference, size = struct.unpack_from(">xB2xHH", request)
        parameters, data = request[10 : 10 + size], request[10 + size :]
        if kind == 7 and parameters[5] == 0x43:
            self.info_requests += 1
            return None if self.is_mute else self.info_response(reference, int(data[6:11]))
        if kind == 7:
            self.mode_requests += 1
            return None if self.is_mute else self.mode_response(reference)
        function, error = parameters[0], 0
        if function == 0xF0:
            parameters = parameters[:6] + (240).to_bytes(2)
        elif self.is_mute:
            return None
        elif error := self.errors[function] and self.errors[function].pop(0):
            parameters = data = b""
        else:
            self.reads += function == 4
            items = [parameters[at : at + 12] for at in range(2, size, 12)]
            if error := function == 4 and self.read_error(items):
                parameters = data = b""
            else:
                *results, last = [self.access(function, item, data[4:]) for item in items[: self.items_max]]
                parameters = bytes([function, len(results) + 1])
                data = b"".join(result + bytes(len(result) % 2) for result in results) + last
                assert len(data) <= 226
        header = struct.pack(">BB2xHHHH", 0x32, 3, reference, len(parameters), len(data), error or 0)
        return header + parameters + data

    def read_error(self, items):
        """Return the header error for a read of these items, or 0."""
        return 0

    def access(self, function, item, data):
        size, number = struct.unpack_from(">4xHH", item)
        start, memory = int.from_bytes(item[9:12]) // 8, self.blocks.get(number)
        if memory is None or start + size > len(memory):
            return bytes([0x0A if memory is None else 0x05]) + bytes(3 * (function == 4))
        if function == 4:
            assert size <= 222
            return struct.pack(">BBH", 0xFF, 4, 8 * size) + memory[start : start + size]
        self.writes += 1
        if item[3] == 1:
            data = bytes([memory[start] & ~(1 << item[11] % 8) | data[0] << item[11] % 8])
        memory[start : start + size] = data
        return b"\xff"

    async def open_connection(self, host, port):
        self.connections += 1
        self.reader = asyncio.StreamReader()
        return self.reader, _Writer(self, self.reader)


class _Writer:
    """The part of `asyncio.StreamWriter` that the client uses."""

    transport = asyncio.Transport()  # without a socket

    def __init__(self, plc, reader):
        self._plc, self._reader, self._request = plc, reader, b""

    def write(self, packet):
        if packet[5] == 0xE0:
            self._plc.connection_request = packet
            self._send(bytes.fromhex("09d00001000100c001") + bytes([self._plc.tpdu_exponent]))
        elif packet[5] == 0xF0 and not self._reader.at_eof():
            assert len(packet) - 4 <= 1 << self._plc.tpdu_exponent
            self._request += packet[7:]
            if packet[6]:
                self._respond()

    def _respond(self):
        request, self._request = self._request, b""
        try:
            if response := self._plc.respond(request):
                for data, is_last in self._plc.packets(response):
                    self._send(b"\x02\xf0" + bytes([is_last << 7]) + data)
        except HangUp:
            self._reader.feed_eof()

    def _send(self, payload):
        self._reader.feed_data(struct.pack(">BxH", 3, 4 + len(payload)) + payload)

    async def drain(self):
        await asyncio.sleep(self._plc.delay_s)

    def close(self):
        self._reader.feed_eof()

    async def wait_closed(self):
        pass


class VirtualSite(RunningDriver):
    """The driver with default settings, in virtual time."""

    def __init__(self, parts):
        super().__init__(parts, LoopClock())

    def tag(self, name):
        return self.shown.points.get(f"mixer/{name}")

    @property
    def link(self):
        return self.driver.report(now_ns())


def simulate(folder, plc, tags, scenario, scan="1s", **link):
    """Run `await scenario(site)` half a second after the driver has started."""
    parts = parts_of(folder, tags, timeout="2s", scan=scan, **link)

    async def main():
        site = VirtualSite(parts)
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(site.driver.run())
            await asyncio.sleep(0.5)
            await scenario(site)
            task.cancel()

    with patch("asyncio.open_connection", plc.open_connection):
        run(main())
