"""The plan of an M-Bus link: its layouts, and their load on the bus."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, cast

from drivers.mbus.models import MbusLink, MbusTag
from gateway.kit import driver as kit

_READOUT_CHARACTERS: Final = 200  # of a typical readout, for the plan


class LinkPlan:
    """The layouts of one link."""

    problems: Final = ()

    def __init__(
        self, link: kit.LinkSpec, devices: Sequence[kit.DeviceSpec], scans: Mapping[str, kit.ScanClass]
    ) -> None:
        self.link: Final = link
        self.model: Final = cast("MbusLink", link.model)
        self.devices: Final = {device.name: device for device in devices}
        self.tags: Final = {
            layout: [cast("MbusTag", tag.model) for tag in tags]
            for device in devices
            for layout, tags in kit.layouts_by_scan(device)
        }
        self.layouts: Final = tuple(self.tags)
        self.periods_ns: Final = {layout: scans[layout.scan].every_ns for layout in self.layouts}

    def scanned_layouts(self) -> Sequence[kit.Layout]:
        """Return all layouts. Implements `ScanningLink`."""
        return self.layouts

    def line_demands(self) -> list[kit.LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        serial = self.model.serial
        line = kit.Line("bus", assumption=f"{_READOUT_CHARACTERS} bytes for a readout at {serial.baud} baud")
        wire_ns = _READOUT_CHARACTERS * serial.character_ns
        return [kit.LineDemand(every_ns, 2, line, wire_ns) for every_ns in self.periods_ns.values()]

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        records = kit.format_count(sum(map(len, self.layouts)), "record")
        return f"{records} of {kit.format_count(len(self.devices), 'meter')}"
