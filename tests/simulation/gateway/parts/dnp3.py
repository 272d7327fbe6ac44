"""A DNP3 outstation that keeps events until they are confirmed, and a master."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, ClassVar

from drivers.dnp3.wire import requests
from drivers.dnp3.wire.events import Confirmed, Event, Received, RequestReceived, Unconfirmed
from drivers.dnp3.wire.master import MasterSession, MasterSettings
from drivers.dnp3.wire.terms import Function
from tests.drivers.dnp3.plant import ONLINE, StaticPoints, point_event
from tests.drivers.dnp3.remote_end import CONTROLS, Outstation
from tests.simulation.gateway.parts.client import EventClient
from tests.simulation.gateway.parts.device import Device
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.peers.dnp3 import Line
from tests.simulation.gateway.trace import Value
from tests.support.virtual_time import now_ns

ANALOG, ANALOG_EVENT = 30, 32


class Rtu(Device):
    """Analog inputs 0 and 1 are the traced tags. Other parts may add points to `station.plant`."""

    name, port, share, stale_s = "rtu", 20000, 0.25, 20
    choices: ClassVar = {**Device.choices, "unsolicited": (True,)}
    poll_s = 5

    def configure(self, config: Config) -> None:
        link = {"driver": "dnp3"} | ({"unsolicited": [1, 2, 3]} if "unsolicited" in self.options else {})
        self.add_device(config, link, {"remote": 10}, [{"at": "ai:0"}, {"at": "ai:1"}])

    async def start(self) -> None:
        if "unsolicited" in self.options:
            self.stale_s = 75  # without event polls, only the keep-alive detects silence
        self.station = Outstation()
        self.station.plant.points = StaticPoints(g30=2).points
        self.station.plant.read = self._read
        self._line = Line(self.station.session, self._on_event, local=10, remote=1)
        await super().start()

    def on_change(self, index: int, value: Value) -> None:
        time_ms = self.world.to_ms(value.made_s)
        event = point_event(ANALOG_EVENT, 7, index, ONLINE, value.number, time_ms, value.number)
        self.station.buffer.add(1, [event], now_ns())
        self._line.flush()

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._line.connect(writer)
        while (data := await reader.read(4096)) and self._line.writer is writer:
            self._line.receive(data)
            if self.mode == "hangup":
                return

    def _read(self, group: int, variation: int, indexes: Sequence[int] | None) -> Any:
        for index, value in enumerate(self.current):
            self.station.plant.points[ANALOG][1][index] = value.number
            value.sent_s.append(self.world.now_s())
        return StaticPoints.read(self.station.plant, group, variation, indexes)

    def _on_event(self, event: Event) -> None:
        self.station.handle_event(event)
        if isinstance(event, Confirmed | Unconfirmed):
            for value in map(self.trace.values.get, event.tokens):
                value.sent_s.append(self.world.now_s())  # the session does not report the transmission itself
                if isinstance(event, Confirmed):
                    value.acknowledged_s = self.world.now_s()
        elif isinstance(event, RequestReceived) and event.function in CONTROLS - {Function.SELECT}:
            for control in event.objects:
                for write in zip(control.indexes, control.column("value"), strict=True):
                    self.world.note(self.name, "write", write)


class Master(EventClient):
    """Other parts may submit requests to `session`, and then flush `line`. No seed selects `deadband`."""

    name, port, share = "master", 20001, 0.25

    def configure(self, config: Config) -> None:
        deadband = {"event_deadband": self.options["deadband"]} if "deadband" in self.options else {}
        points = {tag: {"at": f"ai:{index}", **deadband} for index, tag in enumerate(self.served)}
        self.add_server(config, {"driver": "dnp3", "role": "outstation"}, {"points": points})

    async def start(self) -> None:
        self.session = MasterSession(MasterSettings())
        self.line = Line(self.session, self._on_event, local=1, remote=10)
        await super().start()

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.line.connect(writer)
        self.session.submit(requests.enable_unsolicited(), token=object())
        self.world.spawn(self._poll(writer))
        while data := await reader.read(4096):
            self.keep_alive()
            self.line.receive(data)

    def tag_at(self, address: int) -> str:
        return self.served[address]

    async def _poll(self, writer: asyncio.StreamWriter) -> None:
        while not writer.is_closing():
            self.session.submit(requests.integrity(), token=object())
            self.line.flush()
            await asyncio.sleep(self.poll_s)

    def _on_event(self, event: Event) -> None:
        for objects in event.objects if isinstance(event, Received) else ():
            if objects.group not in {ANALOG, ANALOG_EVENT}:
                continue
            times = objects.times_ms() or [None] * len(objects.indexes)
            rows = zip(objects.indexes, objects.column("value"), objects.column("flags"), times, strict=True)
            for index, number, flags, time_ms in rows:
                quality = "good" if flags == ONLINE else "uncertain" if flags & ONLINE else "bad"
                self.arrive(
                    self.tag_at(index),
                    None if quality == "bad" else number,
                    quality,
                    time_ms=time_ms,
                    is_response=objects.group == ANALOG,
                )
