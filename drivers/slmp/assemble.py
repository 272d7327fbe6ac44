"""Compiles a link and its devices into a plan, without I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, cast

from drivers.slmp.models import SlmpDevice, SlmpLink, SlmpTag
from drivers.slmp.scanning import plan_blocks
from drivers.slmp.variable import Variable
from gateway.kit import driver as kit


class LinkPlan(kit.VariablePlan[Variable]):
    """The variables of one link. All of its devices are parts of the same controller."""

    tag_model = SlmpTag

    def __init__(
        self, link: kit.LinkSpec, devices: Sequence[kit.DeviceSpec], scans: Mapping[str, kit.ScanClass]
    ) -> None:
        super().__init__(link, devices, scans)
        self.model: Final = cast("SlmpLink", link.model)
        self.problems = list(self._problems())

    def _problems(self) -> Iterable[kit.Problem]:
        devices = {device.name: device for device in self.devices}
        for layout, variables in self.variables.items():
            device = devices[layout.device]
            may_write_bits = cast("SlmpDevice", device.model).bit_write == "rmw"
            for tag, variable in zip(layout.index, variables, strict=True):
                try:
                    variable.at.point(self.model.series)
                except ValueError as error:
                    yield kit.Problem((*device.tags[tag].path, "at"), str(variable.at), str(error))
                if variable.is_part_of_word and not may_write_bits and (device.name, tag) in self.targets:
                    expected = "bit_write: rmw on the device, a bit device such as M, or no write"
                    yield kit.Problem(
                        (*device.tags[tag].path, "write"), "write for a bit of a word", expected
                    )

    def make_driver(self, *, sink: kit.Sink, clock: kit.Clock) -> kit.LinkDriver:
        """Create the driver for this link."""
        from drivers.slmp.driver import SlmpDriver

        return SlmpDriver(self, sink=sink, clock=clock)

    def line_demands(self) -> list[kit.LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        line = kit.Line()
        return [
            kit.LineDemand(self.periods_ns[layout], len(plan_blocks(variables, self.model.series)), line)
            for layout, variables in self.variables.items()
        ]

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        requests = sum(
            len(plan_blocks(variables, self.model.series)) for variables in self.variables.values()
        )
        variables = kit.format_count(sum(map(len, self.layouts)), "variable")
        return f"{variables}, read with {kit.format_count(requests, 'request')}"
