"""The field of a changing site: four pumps on one Modbus link."""

from __future__ import annotations

import asyncio
import math
import struct
from typing import TYPE_CHECKING, Any, ClassVar

from tests.simulation.gateway.changes import site_file
from tests.simulation.gateway.changes.site_file import CONSUMPTION, INPUTS, PUMPS, TOTALS
from tests.simulation.gateway.changes.wiring import Wiring
from tests.simulation.gateway.oracle.changed_state import rate_of
from tests.simulation.gateway.oracle.editions import Editions, Wire
from tests.simulation.gateway.parts.device import CHANGE_S
from tests.simulation.gateway.parts.modbus import has_sender_closed
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.registers import READ, WRITE
from tests.simulation.gateway.parts.remote import Remote
from tests.simulation.gateway.story import Site
from tests.simulation.gateway.trace import Tag, Value

if TYPE_CHECKING:
    from tests.simulation.gateway.world import World

SERIALS = 2000  # so that all values fit an int16
SCAN_S = 2
MISREAD = 31_000  # stands for whatever an input reads after its signal has moved away


def arrive(world: World, receiver: str, target: str, value: float | None, quality: str, **fields: Any) -> int:
    """Record and return the number behind a value. Each scale is a power of 1000, with either sign."""
    if value is None or quality.startswith("bad"):
        return 0
    scale = math.copysign(1000 ** math.floor(math.log(abs(value or 1) / 1000, 1000)), value)
    if round(value / scale, 2) == MISREAD:
        return 0
    return world.arrive(receiver, target, round(value / scale, 2), quality, scale=scale, **fields).number


class Pumps(Remote):
    """The pumps and their operator. With `template`, they share their tags and are served by patterns.

    With `meters`, each has an energy meter. With `steady`, the inputs `b` never change.
    """

    name, port, share = "pumps", 5050, 0
    modes: ClassVar = ("refuse", "silent", "slow")

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "engineer" in site

    def configure(self, config: Config) -> None:
        has_template = "template" in self.options
        config["gateway"]["time_zone"] = "UTC"
        config["scan"] = {"normal": f"{SCAN_S}s"}
        config["links"]["bus"] = {"driver": "modbus", "host": self.address}
        config["templates"] = has_template and {"pump": {"tags": site_file.new_tags()}}
        for pump in PUMPS[:3]:
            config["devices"][f"p{pump}"] = site_file.new_device(pump, has_template=has_template)
        if "meters" in self.options:
            for owner in config["templates" if has_template else "devices"].values():
                owner["tags"] |= site_file.meter_tags()

    async def start(self) -> None:
        self._words = {f"{pump}:rate": rate_of(pump) for pump in PUMPS}
        self._wiring = Wiring()
        self._misread: set[str] = set()
        self._steady = [f"{pump}:b" for pump in PUMPS if "steady" in self.options]
        for point in self._steady:
            self.world.note(self.name, "steady", point)
        self._current: dict[str, Value] = {}
        self._inhibited_as: dict[str, str] = {}  # the identity of each point when it was inhibited
        for number, point in enumerate((f"{pump}:{role}" for pump in PUMPS for role in INPUTS), 1):
            self.trace.tags[point] = Tag(self.name, "", SCAN_S, math.inf)
            self._current[point] = self.world.new_value(point, number * SERIALS)
        await super().start()
        self.world.spawn(self._keep_changing())

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            transaction, unit, function, address, word = struct.unpack(
                ">H4xBBHH", await reader.readexactly(12)
            )
            if function == READ and has_sender_closed(reader):
                continue
            while self._wiring.differences(self.world.parts["engineer"].wiring_on_disk()):
                await asyncio.sleep(0.005)  # until it is known whether the edit takes effect
                if reader.at_eof() or writer.is_closing():
                    return
            if function == READ:
                points = [self._wiring.signal(unit, address + offset) for offset in range(word)]
                response = struct.pack(f">BB{word}H", READ, 2 * word, *map(self._read, points))
            else:
                assert function == WRITE
                point = self._wiring.signal(unit, address)
                self._words[point] = word
                self.world.note(self.name, "write", (point, word))
                response = struct.pack(">BHH", WRITE, address, word)
            writer.write(struct.pack(">H2xHB", transaction, len(response) + 1, unit) + response)

    async def move_early(self, wires: dict[str, Wire]) -> None:
        """Let the gateway scan the old addresses of signals that have already moved."""
        self._misread = self._wiring.differences(wires)
        with self.world.disturbing(self.name, "retune"):
            await asyncio.sleep(SCAN_S + 0.5)

    def move(self, wires: dict[str, Wire]) -> None:
        """Complete the change of the plant that a configuration describes."""
        self._wiring.change(wires)
        self._misread = set()

    async def do_surge(self, pump: str) -> None:
        for level in (100, 0):
            self._words[f"{pump}:level"] = level
            await asyncio.sleep(SCAN_S + 0.5)

    async def do_acknowledge(self, pump: str) -> None:
        if await self._request("PUT", "/v1/alarms?do=acknowledge&name={}:high", f"{pump}:level"):
            self.world.note(self.name, "alarm acknowledged", f"{pump}:level")

    async def do_inhibit(self, point: str) -> None:
        if await self._request("PUT", "/v1/interventions/{}?do=inhibit", point):
            self.world.note(self.name, "inhibit", (point, True))
            self._inhibited_as[point] = self.world.parts["engineer"].edition.points[point].identity

    async def do_release(self, point: str) -> None:
        if await self._request("DELETE", "/v1/interventions/{}", point):
            owner = self.world.parts["engineer"].edition.points[point].identity
            # After a swap or move, an inhibit holds for its tag and its address, and either releases it.
            related = Editions(self.trace).neighbours(point, 0, self.world.now_s())
            for other in sorted(related | {key for key, old in self._inhibited_as.items() if old == owner}):
                self.world.note(self.name, "inhibit", (other, False))
                self._inhibited_as.pop(other, None)

    async def observe(self) -> None:
        points = {tag.name: point for point, tag in self.world.parts["engineer"].edition.points.items()}
        totals, consumption = {}, {}
        for row in (await self.world.get("/v1/points"))["points"]:
            point, value = points[row["name"]], row["value"]
            if point[2:] in INPUTS:
                arrive(self.world, "api", row["name"], value, row["quality"], unit=row["unit"])
            elif point[2:] in TOTALS and value is not None:
                totals[point] = value * (3600 if point[2:] == "month" else 1)
            elif point[2:] in CONSUMPTION and value is not None:
                consumption[point] = value
        self.world.note(self.name, "totals", totals)
        self.world.note(self.name, "consumption", consumption)
        alarms = (await self.world.get("/v1/alarms")).get("alarms", ())  # an error if the site has none
        names = [alarm["name"] for alarm in alarms if not alarm["acknowledged"]]
        self.world.note(
            self.name, "unacknowledged", [points[name] for name in points if f"{name}:high" in names]
        )

    async def _request(self, method: str, path: str, point: str) -> bool:
        """Send a request with the current name of a field point. Return whether it succeeded."""
        if (tag := self.world.parts["engineer"].edition.points.get(point)) is None:
            return False
        response = await self.world.machine.request(method, path.format(tag.name))
        assert response.status in {200, 404, 409}, response
        return response.status == 200

    def _read(self, point: str) -> int:
        if point[2:] == "energy":
            self.world.note(self.name, "meter read", point[0])
            return self._wiring.first_reading(point) + int(self.world.now_s())
        if value := self._current.get(point):
            if point in self._misread:
                return MISREAD
            value.sent_s.append(self.world.now_s())
            return value.number
        if point.endswith("level") and self._words.get(point):
            self.world.note(self.name, "surge", point)
        return self._words.get(point, 0)

    async def _keep_changing(self) -> None:
        while True:
            await asyncio.sleep(CHANGE_S)
            await self.world.running.wait()
            for point, value in self._current.items():
                if point in self._steady:
                    continue
                value.replaced_s = self.world.now_s()
                self._current[point] = self.world.new_value(point, value.number + 1)
