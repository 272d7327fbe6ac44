"""The variables that the driver of one link reads and writes, computed without I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from drivers.logix.access import Access
from drivers.logix.models import LogixTag
from drivers.logix.packets import plan_packets, plan_reads
from drivers.logix.variable import Variable
from drivers.logix.wire.messages import LARGE_BYTES
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.tag import Write
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.health.line_load import LineDemand
from gateway.core.point import Layout
from gateway.core.values.limit import Limit
from gateway.kit.layouts import scan_layouts
from gateway.kit.link_keys import limits_of


class Target(NamedTuple):
    """The variable, write settings and layout column of a writable tag."""

    variable: Variable
    write: Write
    layout: Layout
    column: int


def _variables(specs: Mapping[str, TagSpec]) -> dict[str, tuple[Variable, Write | None]]:
    models = {name: spec.model for name, spec in specs.items()}
    return {name: (tag.variable(), tag.write) for name, tag in models.items() if isinstance(tag, LogixTag)}


class LinkPlan:
    """The variables of one link. All of the link's devices are parts of the same controller."""

    problems: Sequence[Problem] = ()

    def __init__(self, link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> None:
        self.link: Final = link
        self.devices: Final = devices
        self.variables: Final[dict[Layout, list[Variable]]] = {}  # by column
        self.limits: Final[dict[Layout, dict[int, Limit]]] = {}
        self.targets: Final[dict[tuple[str, str], Target]] = {}
        for device in devices:
            variables = per_template(device.tags, _variables)
            for layout in scan_layouts(device):
                self.variables[layout] = [variables[tag][0] for tag in layout.index]
                self.limits[layout] = limits_of(device, layout)
                for tag, column in layout.index.items():
                    variable, write = variables[tag]
                    if write is not None:
                        self.targets[device.name, tag] = Target(variable, write, layout, column)
        self.layouts: Final = tuple(self.variables)
        self.periods_ns: Final = {layout: scans[layout.scan].every_ns for layout in self.layouts}

    def locate(self, device: str, tag: str) -> tuple[Layout, int]:
        """Return the layout and the column of a tag."""
        layout = next(layout for layout in self.layouts if layout.device == device and tag in layout.index)
        return layout, layout.index[tag]

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return all layouts. Implements `ScanningLink`."""
        return self.layouts

    def line_demands(self) -> list[LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        size, demands = LARGE_BYTES - 2, []
        for layout, variables in self.variables.items():
            packets = plan_packets(plan_reads(map(Access.of, variables)), size)
            requests = sum(1 + packet.reads[0].size // size for packet in packets)
            demands.append(LineDemand(self.periods_ns[layout], requests))
        return demands

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        requests = sum(demand.requests for demand in self.line_demands())
        tags = format_count(sum(map(len, self.layouts)), "tag")
        return f"{tags}, read with about {format_count(requests, 'request')} of up to {LARGE_BYTES:,} bytes"
