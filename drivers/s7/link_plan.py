"""The variables that the driver of one link reads and writes, computed without I/O."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from drivers.s7.blocks import pack, plan_blocks
from drivers.s7.items import READ_OVERHEAD_BYTES, items_per_request, step_of
from drivers.s7.models import S7Link, S7Tag
from drivers.s7.variable import Variable
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.tag import Write
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.health.line_load import Line, LineDemand
from gateway.core.point import Layout
from gateway.core.values.limit import Limit
from gateway.kit.layouts import scan_layouts
from gateway.kit.link_keys import limits_of

PDU_BYTES_MIN: Final = 240  # every CPU supports this size


class Target(NamedTuple):
    """The variable, write settings and layout column of a writable tag."""

    variable: Variable
    write: Write
    layout: Layout
    column: int


def _variables(specs: Mapping[str, TagSpec]) -> dict[str, tuple[Variable, Write | None]]:
    """Return the variable and the write settings of each tag."""
    models = {name: spec.model for name, spec in specs.items()}
    return {name: (tag.variable(), tag.write) for name, tag in models.items() if isinstance(tag, S7Tag)}


def _requests_for(variable: Variable, bytes_max: int) -> int:
    """Return the requests for a variable that is larger than one response. A long string is read twice."""
    if variable.stride > bytes_max:
        return 2 * math.ceil(variable.stride / bytes_max) * math.prod(variable.shape)
    return math.ceil(variable.size / step_of(variable, bytes_max))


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

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return all layouts. Implements `ScanningLink`."""
        return self.layouts

    def locate(self, device: str, tag: str) -> tuple[Layout, int]:
        """Return the layout and the column of a tag."""
        layout = next(layout for layout in self.layouts if layout.device == device and tag in layout.index)
        return layout, layout.index[tag]

    def _count_requests(self, variables: Sequence[Variable]) -> int:
        link, bytes_max = self.link.model, PDU_BYTES_MIN - READ_OVERHEAD_BYTES
        assert isinstance(link, S7Link)
        items_max = min(link.max_items, items_per_request(PDU_BYTES_MIN))
        blocks = plan_blocks(variables, bytes_max, items_max)
        sizes = [block.size for block in blocks if block.size <= bytes_max]
        large = [block.first for block in blocks if block.size > bytes_max]
        return len(pack(sizes, bytes_max, items_max)) + sum(_requests_for(item, bytes_max) for item in large)

    def line_demands(self) -> list[LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        line = Line(assumption=f"the smallest PDU, {PDU_BYTES_MIN} bytes")
        return [
            LineDemand(self.periods_ns[layout], self._count_requests(variables), line)
            for layout, variables in self.variables.items()
        ]

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        requests = sum(map(self._count_requests, self.variables.values()))
        variables = format_count(sum(map(len, self.layouts)), "variable")
        return f"{variables}, read with at most {format_count(requests, 'request')}"
