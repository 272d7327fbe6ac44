"""An IEC 104 station that keeps events until they are acknowledged, and a control centre."""

from __future__ import annotations

import asyncio
import struct
from collections import deque

from tests.conformance import iec104_station as terms
from tests.simulation.gateway.parts.client import EventClient
from tests.simulation.gateway.parts.device import Device
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.peers.iec104 import Link, decode_floats, encode_float
from tests.simulation.gateway.trace import Value

STOPDT_ACT = 0x13
P_ME_NC_1 = 112
WINDOW = 12  # the parameter k
FIRST_SERVED = 1000


class Station(Device):
    """Objects 1 and 2 are the traced tags. Other parts may add floats to `outputs`, by address.

    With the option `late`, which no seed selects, it takes that many seconds to respond after a restart of
    the gateway.
    """

    name, port, stale_s = "station", 2404, 35

    def configure(self, config: Config) -> None:
        tags = [{"at": address, "type": "float"} for address in (1, 2)]
        self.add_device(config, {"driver": "iec104"}, {"common_address": 1}, tags)

    async def start(self) -> None:
        self.outputs: dict[int, float] = {}
        self._events: deque[tuple[int, Value]] = deque()
        self._in_flight: deque[int] = deque()  # the frame numbers of the first events
        self._link: Link | None = None
        self._is_started = False
        await super().start()

    def on_change(self, index: int, value: Value) -> None:
        self._events.append((index + 1, value))
        self._send_events()

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = self._link = Link(writer)
        self._is_started = False
        self._in_flight.clear()
        while True:
            function, asdu = await link.read(reader)
            if link is not self._link:
                return
            while self._in_flight and self._in_flight[0] < link.acknowledged:
                self._in_flight.popleft()
                self._events.popleft()[1].acknowledged_s = self.world.now_s()
            if function in terms.U_RESPONSES:
                link.control(terms.U_RESPONSES[function])
            if self.mode == "hangup":
                return
            if function in {terms.STARTDT_ACT, STOPDT_ACT}:
                self._is_started = function == terms.STARTDT_ACT
            if asdu:
                if "late" in self.options and self.trace.runs[1:]:
                    await asyncio.sleep(
                        self.trace.runs[-1].from_s + self.options["late"] - self.world.now_s()
                    )
                self._respond(link, asdu[0], asdu[6:])
            self._send_events()

    def _send_events(self) -> None:
        link = self._link
        if link is None or not self._is_started or link.writer.is_closing():
            return
        while len(self._in_flight) < min(WINDOW, len(self._events)):
            address, value = self._events[len(self._in_flight)]
            self._in_flight.append(link.sent)
            value.sent_s.append(self.world.now_s())
            element = encode_float(address, value.number, self.world.to_ms(value.made_s))
            link.send(terms.M_ME_TF_1, terms.SPONTANEOUS, element)

    def _respond(self, link: Link, type_id: int, body: bytes) -> None:
        if type_id not in {terms.C_IC_NA_1, terms.C_SE_NC_1}:
            link.send(type_id, terms.CONFIRMATION | terms.NEGATIVE, body)
            return
        link.send(type_id, terms.CONFIRMATION, body)
        if type_id == terms.C_IC_NA_1:
            for value in self.current:
                value.sent_s.append(self.world.now_s())
            numbers = {address: value.number for address, value in enumerate(self.current, 1)}
            for address, number in (numbers | self.outputs).items():
                link.send(terms.M_ME_NC_1, terms.INTERROGATED, encode_float(address, number))
        else:
            address, (number,) = int.from_bytes(body[:3], "little"), struct.unpack_from("<f", body, 3)
            self.world.note(self.name, "write", (address, number))
        link.send(type_id, terms.TERMINATION, body)


class Centre(EventClient):
    """Other parts may send on `link`. ASDUs other than measurements become notes `asdu`.

    With the option `threshold`, which no seed selects, it loads that for each object, once in each run.
    """

    name, port, share = "centre", 2405, 0.25
    link: Link | None = None
    _loaded_run = 0

    def configure(self, config: Config) -> None:
        points = {tag: {"at": at, "type": "float"} for at, tag in enumerate(self.served, FIRST_SERVED)}
        self.add_server(config, {"driver": "iec104"}, {"common_address": 1, "points": points})

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = self.link = Link(writer)
        link.control(terms.STARTDT_ACT)
        is_new_run, self._loaded_run = self._loaded_run != len(self.trace.runs), len(self.trace.runs)
        for at, _ in enumerate(self.tags if "threshold" in self.options and is_new_run else (), FIRST_SERVED):
            link.send(
                P_ME_NC_1, 6, at.to_bytes(3, "little") + struct.pack("<fB", self.options["threshold"], 1)
            )
        self.world.spawn(self._interrogate(link))
        while True:
            function, asdu = await link.read(reader)
            self.keep_alive()
            if function in terms.U_RESPONSES:
                link.control(terms.U_RESPONSES[function])
            elif asdu and asdu[0] in {terms.M_ME_NC_1, terms.M_ME_TF_1}:
                self._receive(asdu)
            elif asdu and asdu[0] != terms.C_IC_NA_1:
                self.world.note(self.name, "asdu", asdu)

    def tag_at(self, address: int) -> str:
        return dict(enumerate(self.served, FIRST_SERVED)).get(address, str(address))

    async def _interrogate(self, link: Link) -> None:
        while not link.writer.is_closing():
            link.send(terms.C_IC_NA_1, 6, bytes([0, 0, 0, terms.INTERROGATED]))
            await asyncio.sleep(self.poll_s)

    def _receive(self, asdu: bytes) -> None:
        for address, number, flags, time_ms, is_time_valid in decode_floats(asdu):
            quality = "bad" if flags & 0x80 else "uncertain" if flags else "good"
            self.arrive(
                self.tag_at(address),
                None if quality == "bad" else number,
                quality,
                time_ms=time_ms if is_time_valid else None,
                invalid_time_ms=None if is_time_valid else time_ms,
                is_response=asdu[2] & 0x3F == terms.INTERROGATED,
            )
