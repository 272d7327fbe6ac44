"""The common behaviour of devices: values that change regularly and can be traced."""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any, ClassVar

from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.remote import Remote
from tests.simulation.gateway.story import Site
from tests.simulation.gateway.trace import SERIALS, Tag, Value

CHANGE_S = 3.7  # no multiple of a scan, so that changes meet every phase of the gateway's timers
DEVICES = ("plc", "station", "rtu")


class Device(Remote):
    """A device on a link of the same name. Tag `a` changes regularly, and `b` a third as often.

    It records each write as a note `write` with the address and the value.
    """

    choices: ClassVar = {"alarm_lane": (True,)}
    units: ClassVar = {"a": "kW", "b": "bar"}
    stale_s: float
    scan_s: float = 0
    poll_s: float = 0

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        return [*super().episodes(dice, site), [f"{cls.name} change {dice.choice([1, 3, 30])}"]]

    def add_device(self, config: Config, link: Config, device: Config, tags: list[dict[str, Any]]) -> None:
        """Configure the link and the device, given the keys of the protocol."""
        named = {
            tag: {**keys, "unit": unit, "attributes": {"group": tag}}
            for (tag, unit), keys in zip(self.units.items(), tags, strict=True)
        }
        if self.options.get("alarm_lane"):
            named["b"]["priority"] = "alarm"
        retuned = {"reconnect": {"max": "50s"}} if self.is_retuned else {}
        config["links"][self.name] = {"host": self.address, **link, **retuned}
        config["devices"][self.name] = {"link": self.name, **device, "tags": named}
        if self.world.parts["gateway"].has_spare_tag:
            config["devices"]["spare"] = {"tags": {"negated": {"expr": f"0 - {self.name}/a"}}}

    async def start(self) -> None:
        self.current: list[Value] = []
        for tag, unit in self.units.items():
            name = f"{self.name}/{tag}"
            self.trace.tags[name] = Tag(self.name, unit, self.scan_s, self.stale_s, self.poll_s)
            self.current.append(self.world.new_value(name, len(self.trace.tags) * SERIALS))
        await super().start()
        self.world.spawn(self._keep_changing())

    def change(self, index: int) -> None:
        previous = self.current[index]
        previous.replaced_s = self.world.now_s()
        self.current[index] = self.world.new_value(previous.tag, previous.number + 1)
        self.on_change(index, self.current[index])

    def on_change(self, index: int, value: Value) -> None:
        """Queue an event, if the protocol has events."""

    async def do_change(self, count: str) -> None:
        for _ in range(int(count)):
            await asyncio.sleep(0.002)
            self.change(0)

    async def _keep_changing(self) -> None:
        while True:
            for indexes in ((0,), (0,), (0, 1)):
                await asyncio.sleep(CHANGE_S)
                for index in indexes:
                    self.change(index)
            await self.world.running.wait()  # so that a long shutdown is cheap
