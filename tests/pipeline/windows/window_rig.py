"""A plant with windowed tags."""

from __future__ import annotations

from typing import Any

from gateway.core.point import Value
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import ConfiguredHub
from tests.pipeline.windows.windows_rig import WindowsRig


class WindowPlant(ConfiguredHub):
    """A plant that attaches its time windows as the gateway does at start-up."""

    def watch(self, counts: tuple[Count, ...] = ()) -> None:
        assert self.compiled.windows is not None
        now_ns = self.clock.now_ns
        self.windows = TimeWindows(self.compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns, counts=counts)
        self.hub.derived.replace_windows(self.windows)

    def run(self, seconds: int, *values: Value) -> None:
        for _ in range(seconds):
            self.read("pump-1", *values)
            self.run_until(self.clock.now_ns + S)

    def published(self, tag: str) -> list[tuple[Any, int, int | None]]:
        rows = [row for batch in self.records("hall") for row in batch.rows()]
        return [(value, quality, time) for point, value, quality, time in rows if point.tag == tag]


def run(site: WindowsRig, seconds: int, value: float = 10) -> None:
    for _ in range(seconds):
        site.read(value, 0, True)
        site.wait(1)
