"""A plant with calculated tags."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

from gateway.config.load import load
from gateway.core.batch import Batch, BatchCause
from gateway.core.point import Layout, Priority, Value
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.calculated.virtual import compile_virtual
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.flow.hub_rig import Rig, S

SITE = """\
version: 1
gateway: {name: gw1}
scan: {fast: 200ms, slow: 10s, always: continuous}
links:
  plc: {driver: modbus, host: 10.0.0.11}
devices:
  pump-1:
    link: plc
    unit: 1
    defaults: {type: uint16, scan: fast}
    tags:
      u: {at: "hr:0"}
      i: {at: "hr:1"}
      on: {at: "co:1", type: bool}
  pump-2:
    link: plc
    unit: 2
    tags:
      u: {at: "hr:0", type: uint16}
      max: {at: "hr:1", type: uint16}
  hall:
    tags:
"""


class ConfiguredHub(Rig):
    """A hub built from a complete configuration.

    Batches are put in by device name, and records are collected.
    """

    def __init__(self, directory: Path, *tags: str, site: str = SITE, counts: Iterable[Count] = ()) -> None:
        self.directory = directory
        self.compiled = compile_config(directory, *tags, site=site)
        super().__init__(self._stream(), layouts=tuple(self.compiled.layouts))
        self.hub._calculate(self.compiled.virtual, counts)

    def reload(self, *tags: str, site: str = SITE) -> None:
        """Reload as the gateway does: unchanged links keep their layouts."""
        (self.directory / "gateway.yaml").write_text(site + "".join(f"      {tag}\n" for tag in tags))
        before = self.compiled
        after = compile_site(load(self.directory, kinds()), layouts_known=before.virtual.layouts)
        after.links = before.links
        read = [layout for parts in before.links.values() for layout in parts.layouts]
        after.virtual, _ = compile_virtual(after.site, read, known=before.virtual.layouts)
        self.compiled = after
        self.connect(self._stream(), layouts=tuple(after.layouts))
        self.hub._calculate(after.virtual)

    def _stream(self) -> Stream:
        columns = {layout: tuple(range(len(layout))) for layout in self.compiled.layouts}
        return Stream(name="all", policy=ReportPolicy(), lane=Priority.NORMAL, columns=columns)

    def layout(self, device: str) -> Layout:
        [match] = [layout for layout in self.compiled.layouts if layout.device == device]
        return match

    def read(self, device: str, *values: Value, **more: Any) -> None:
        """Put a batch of `values`, given in the order of the configuration."""
        layout, now_ns = self.layout(device), self.clock.now_ns
        positions = [layout.index[tag] for tag in self.compiled.site.devices[device].as_read().tags]
        if "columns" in more:
            more["columns"] = tuple(positions[column] for column in more["columns"])
        else:
            order = sorted(range(len(positions)), key=positions.__getitem__)
            values = tuple(values[index] for index in order)
            more = {
                key: tuple(option[index] for index in order) if isinstance(option, tuple) else option
                for key, option in more.items()
            }
        columns: dict[str, Any] = {
            "layout": layout,
            "values": values,
            "received_ns": now_ns,
            "monotonic_ns": now_ns,
        }
        self.hub.put(Batch(**(columns | more)))

    def current(self, name: str) -> tuple[Value, int]:
        reading = self.hub.image.find(*name.split("/"))
        assert reading is not None
        return reading.value, reading.quality

    def records(self, device: str) -> list[Batch]:
        return [batch for _, _, batch in self.journal.records if batch.layout.device == device]


def compile_config(directory: Path, *tags: str, site: str = SITE) -> CompiledSite:
    (directory / "gateway.yaml").write_text(site + "".join(f"      {tag}\n" for tag in tags))
    return compile_site(load(directory, kinds()))


LOST = BAD | COMM_LOST
# These points do not become stale during a test, like those of a station that reports only changes.
STATION = SITE.replace("fast: 200ms", "fast: 1d")
INTEGRALS = ["prev + pump-1/u * dt", "prev + prev(pump-1/u) * dt"]


def wait(plant: ConfiguredHub, seconds: float) -> None:
    plant.run_until(plant.clock.now_ns + int(seconds * S))


def station(directory: Path, value: int, *tags: str) -> ConfiguredHub:
    plant = ConfiguredHub(directory, *tags, site=STATION)
    plant.read("pump-1", value, 0, True, cause=BatchCause.INTERROGATION)
    return plant
