"""A test rig for the alarm service, and the examples in docs/operate/alarms.md."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import msgspec

from gateway.config.load import load
from gateway.core.alarms import AlarmState
from gateway.core.point import Priority
from gateway.features.alarms.plan import AlarmPlan
from gateway.features.alarms.service import AlarmService
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.flow.hub_rig import Rig, S

DOCUMENT = Path(__file__).parents[3] / "docs/operate/alarms.md"
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
BASE_CONFIG = """version: 1
gateway: {name: gw1, site: north}
links: {plc1: {driver: modbus, host: 10.0.0.99}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b"}}
"""
DEVICES = (
    'devices: {tank: {link: plc1, unit: 1, tags: {level: {at: "ir:1", type: uint16, alarm: {high: 90}}}}}\n'
)


def blocks(language: str) -> list[str]:
    return [match[2] for match in BLOCK.finditer(DOCUMENT.read_text()) if match[1] == language]


STATE = Path("/state")
SITE = """
version: 1
gateway: {name: gw, site: north}
links: {plc: {driver: modbus, host: 127.0.0.1}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b"}}
devices:
  tank:
    link: plc
    unit: 1
    alarm: {silent: 30s, priority: urgent}
    tags:
      level:
        {at: "ir:1", type: uint16, unit: "%", description: Feed tank, alarm: {high: 90, low: 10, deadband: 2}}
      door:  {at: "di:0", alarm: {when: true, text: Door open, latch: true}}
      mode:  {at: "ir:2", type: uint16, enum: {0: "off", 2: tripped}, alarm: {when: tripped, priority: high}}
      plain: {at: "ir:3", type: uint16}
"""
PUBLISH = 'alarms: {publish: [{uplink: cloud, topic: "a/{device}/{tag}/{condition}", priority: medium}]}\n'


def compile_config(tmp_path: Path, text: str = SITE + PUBLISH) -> CompiledSite:
    (tmp_path / "gateway.yaml").write_text(text)
    return compile_site(load(tmp_path, kinds()))


class AlarmRig:
    """An alarm service with its hub and a fault-injecting file system."""

    def __init__(self, disk: FaultyFileSystem) -> None:
        self.rig = Rig(layouts=())
        self.disk = disk
        self.before_write: Callable[[], None] = lambda: None
        self.tasks: set[asyncio.Task[None]] = set()
        self.service = AlarmService(
            hub=self.rig.hub,
            clock=self.rig.clock,
            filesystem=disk,
            state=STATE,
            run_in_thread=self._run,
            launch=self._launch,
        )

    async def start(self, site: CompiledSite) -> AlarmRig:
        self.use(site)
        await self.service.start(self.plan)
        return self

    def use(self, site: CompiledSite) -> None:
        assert site.plan(AlarmPlan) is not None
        self.plan: AlarmPlan = site.plan(AlarmPlan)
        streams = list(self.service.connect(site.plan(AlarmPlan)))
        if site.plan(AlarmPlan).events is not None:
            stream = Stream("cloud", ReportPolicy(), Priority.ALARM, {site.plan(AlarmPlan).events: (0,)})
            box: Any = self.rig.box
            streams.append((stream, (box,)))
        self.rig.hub._connect(streams, Image(site.layouts))
        self.layouts = {point.name: layout for layout in site.layouts for point in layout.points}

    async def _run(self, work: Callable[[], object]) -> object:
        self.before_write()
        return work()

    def _launch(self, _name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(asyncio.get_running_loop().create_task(work))

    async def wait_for_tasks(self) -> None:
        await asyncio.gather(*self.tasks)
        self.tasks.clear()

    def scan(self, *, quality: int = 0, **values: Any) -> None:
        """Publish one scan of the device. Tags that are not given have their normal values (50, false, 0)."""
        usual = {"level": 50, "door": False, "mode": 0, "plain": 0}
        for layout in dict.fromkeys(self.layouts.values()):
            row = tuple({**usual, **values}[point.tag] for point in layout.points)
            self.rig.put(layout, *(row if not quality else [None] * len(row)), quality=quality)

    async def seconds(self, count: int) -> None:
        for _ in range(count):
            self.rig.clock.now_ns += S
            self.service.each_second()
            await self.wait_for_tasks()

    def alarms_by_name(self) -> dict[str, AlarmState]:
        return {alarm.name: alarm for alarm in self.service.current()}

    async def sent(self) -> list[Any]:
        await asyncio.sleep(0)  # events are stored only after the hub has processed the values
        return [
            msgspec.json.decode(str(value))
            for _lane, _stream, batch in self.rig.journal.records
            for value in batch.values
        ]
