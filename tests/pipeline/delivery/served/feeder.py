"""A gateway in virtual time that serves two signals and many measurements, and centres behind slow lines."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager

from drivers.dnp3.wire import requests
from drivers.iec104.wire.terms import Cause
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.pipeline.flow.hub import Hub
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.drivers.iec104.controlled import ControlledSite, Master
from tests.support.virtual_time import now_ns

OCTETS_PER_S = 8000
TRIP, EARTH, FIRST = 1, 2, 100  # addresses
_POINTS = {
    "iec104": """common_address: 47, points: {bay/trip: {at: 1, type: single},
      bay/earth: {at: 2, type: single},
      bay/m*: {at: 100, stride: 1, type: float}}""",
    "dnp3": """points: {bay/trip: {at: "bi:1"}, bay/earth: {at: "bi:2", event_class: 3},
      bay/m*: {at: "ai:100", stride: 1}}""",
}
_POINTS["dnp3, one class"] = _POINTS["dnp3"].replace("stride: 1", "stride: 1, event_class: 1")
KINDS = tuple(_POINTS)


class Feeder:
    """`events` is the reference: the values that each address has had, and `signals` the order of signals."""

    def __init__(self, folder, kind, *, measurements=50, link=""):
        self.kind, self.count = kind, measurements
        exposed = f"expose: [{{link: scada, {_POINTS[kind]}}}]\n"
        if kind == "iec104":
            self.site = ControlledSite(folder, server=link, exposed=exposed, scan="1d")
        else:
            self.site = OutstationSite(folder, outstation=link, exposed=exposed, scan="1d")
        tags = ['trip: {at: "co:51"}', 'earth: {at: "co:52"}']
        tags += [f'm{at:03}: {{at: "hr:{100 + at}", type: uint16}}' for at in range(measurements)]
        bay = f"  bay: {{link: plc, unit: 1, defaults: {{scan: slow}}, tags: {{{', '.join(tags)}}}}}\n"
        self.edit("devices:\n", f"devices:\n{bay}")
        self.edit('topic: "plant/{device}"', 'topic: "plant/{device}"\n    match: d1/*')
        self.site.plant.registers[1] = dict.fromkeys(range(100 + measurements), 0)
        self.events, self.signals, self._step = defaultdict(list), [], 0

    def edit(self, old, new):
        path = self.site.config / "gateway.yaml"
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    @asynccontextmanager
    async def running(self):
        async with self.site.serving() as gateway:
            await asyncio.sleep(1)
            yield gateway

    def _put(self, values):
        hub, clock = self.site.gateway._ports.host(Hub), self.site.clock
        places = [hub.image.place("bay", tag) for tag in values]
        hub.put(
            Batch(
                layout=places[0][0], columns=tuple(column for _, column in places),
                values=tuple(values.values()), kind=BatchKind.EVENT, cause=BatchCause.EVENT,
                received_ns=clock.wall_ns(), monotonic_ns=clock.monotonic_ns(),
            )
        )  # fmt: skip

    async def measure(self, scans):
        for _ in range(scans):
            self._step += 1
            self._put({f"m{at:03}": self._step for at in range(self.count)})
            for at in range(self.count):
                self.events[FIRST + at].append(self._step)
            await asyncio.sleep(0.01)

    async def toggle(self, at=TRIP):
        value = int(not self.events[at] or not self.events[at][-1])
        self._put({"trip" if at == TRIP else "earth": bool(value)})
        self.site.plant.registers[1][at + 50] = value
        self.events[at].append(value)
        self.signals.append((at, value))
        await asyncio.sleep(0.01)

    async def connect(self, host="10.0.0.5"):
        centre = (Iec104Centre if self.kind == "iec104" else Dnp3Centre)(self.site, host)
        await centre.begin()
        return centre


class _SlowLine:
    def _on_data(self, wire, data):
        self._arrives_s = max(self._arrives_s, now_ns() / 1e9) + len(data) / OCTETS_PER_S
        asyncio.get_running_loop().call_later(self._arrives_s - now_ns() / 1e9, self._arrive, wire, data)

    def events_at(self, at):
        """Return the events of an address, without the state at the start."""
        values = [value for address, value, is_event in self.log() if is_event and address == at]
        return values[next((index for index, value in enumerate(values) if value), len(values)) :]

    def state(self):
        return {at: value for at, value, _ in self.log()}

    async def leave(self):
        await self.rest(11)  # t2: the last frames are acknowledged
        self.cut()


class Iec104Centre(_SlowLine, Master):
    async def begin(self):
        await self.start()
        self.ask_for_all()

    def ask_for_all(self):
        self.interrogate()

    def log(self):
        return [
            (at, int(value), asdu.cause == Cause.SPONTANEOUS)
            for asdu in self.inbox
            if asdu.type_id < 45
            for at, value in zip(asdu.addresses, asdu.columns[0], strict=True)
        ]


class Dnp3Centre(_SlowLine, ControlCentre):
    async def begin(self):
        assert self.connect()
        self.session.submit(requests.clear_restart(), token=object())
        self.ask_for_all()

    def ask_for_all(self):
        for request in requests.integrity(), requests.enable_unsolicited():
            self.session.submit(request, token=object())
        self.flush()

    def log(self):
        return [
            (item.index, item.fields[0] >> 7 if item.group < 3 else int(item.fields[1]), item.is_event)
            for item in self.received_values
            if item.group in {1, 2, 30, 32}
        ]
