"""Reports the devices that an aggregating server cannot reach, although the server itself responds."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from drivers.opcua.client.items import Item
from drivers.opcua.quality import status_to_quality
from drivers.opcua.wire.status_codes import name_of
from gateway.core.driver import DeviceReport, LinkReport
from gateway.core.quality import COMM_LOST


class LostSources:
    """Finds the devices whose variables all have a status such as BadNoCommunication."""

    def __init__(self, items: Iterable[Item]) -> None:
        self._variables: Final[dict[str, list[Item]]] = {}
        for item in items:
            if item.call is None and not item.events:
                self._variables.setdefault(item.station.health.name, []).append(item)

    def apply_to(self, report: LinkReport) -> LinkReport:
        """Return the report, with these devices shown as not responding."""
        return replace(report, devices=tuple(map(self._device, report.devices))) if report.is_up else report

    def _device(self, device: DeviceReport) -> DeviceReport:
        status = 0
        for item in self._variables.get(device.name, ()):
            if item.last is None or not status_to_quality(item.last.status) & COMM_LOST:
                return device
            status = item.last.status
        if not status:
            return device
        return replace(device, state="demoted", reason=f"the server reports {name_of(status)} for all tags")
