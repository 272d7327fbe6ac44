"""Compiles a link and its relays: everything that needs no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, cast

from drivers.iec61850.config import Iec61850Device, Iec61850Link
from gateway.kit import driver as kit
from gateway.kit.driver import Problem

if TYPE_CHECKING:
    from drivers.iec61850.client.driver import Iec61850Driver


class CompiledRelays:
    """A compiled link. Each device has one layout, whether its tags are reported or polled."""

    reports_current_values: Final = True  # `t` is the time of the last change, and may be months old
    replays_events: Final = True

    def __init__(
        self, link: kit.LinkSpec, devices: Sequence[kit.DeviceSpec], scans: Mapping[str, kit.ScanClass]
    ) -> None:
        self.link: Final = link
        self.model: Final = cast("Iec61850Link", link.model)
        self.devices: Final = tuple(devices)
        self.scans: Final = scans
        self.layouts: Final = tuple([kit.device_layout(device) for device in devices])
        self.tls, tls_problems = kit.open_tls(link, self.model)
        self.problems: Final = (*tls_problems, *self._block_problems())

    def _block_problems(self) -> Iterable[Problem]:
        owners: dict[tuple[str, int | None], str] = {}
        for device in self.devices:
            model = cast("Iec61850Device", device.model)
            if model.reports and self.model.shared:
                expected = "no `shared`, or no reports: a block serves one gateway at a time"
                yield Problem((*device.path, "reports"), "reports on a shared link", expected)
            for index, block in enumerate(model.blocks()):
                key = model.ied + block.at, block.instance
                if key in owners:
                    found = f"{block.at}, which device {owners[key]} already uses"
                    yield Problem((*device.path, "reports", index), found, "each block once")
                owners[key] = device.name

    def reports(self) -> str:
        """Return a summary of the link's traffic, for the plan."""
        blocks = sum(len(cast("Iec61850Device", device.model).reports) for device in self.devices)
        tags = kit.format_count(sum(map(len, self.layouts)), "tag")
        if not blocks:
            return f"{tags}, polled; short events can be missed without `reports`"
        return f"{tags}, from {kit.format_count(blocks, 'report block')}; tags that none reports are polled"

    def make_driver(self, *, sink: kit.Sink, clock: kit.Clock) -> Iec61850Driver:
        """Build the driver; see `CompiledLink.make_driver`."""
        from drivers.iec61850.client.driver import Iec61850Driver

        return Iec61850Driver(self, sink=sink, clock=clock)
