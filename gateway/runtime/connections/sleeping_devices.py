"""Excuses the silence of devices with `sleeps: true` for a day, in the health of their link."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final

from msgspec.structs import replace

from gateway.config.site import DeviceSpec
from gateway.core.alarms import CONNECTION_PART, LINK_DOWN, ActiveFaults, link_source
from gateway.core.clock import NS_PER_S
from gateway.core.driver import LinkReport, LinkState
from gateway.core.formatting import first_few

SLEEP_MAX_NS: Final = 86_400 * NS_PER_S
_NAMED_MAX: Final = 3


class SleepingDevices:
    """Remembers when each device that may sleep last responded.

    A start of the gateway counts as that, unless the device's silence has an alarm already.
    """

    def __init__(self) -> None:
        self._awake_ns: Final[dict[str, int]] = {}  # by identity
        self._responded: Final[set[str]] = set()
        self.alarms: Callable[[], ActiveFaults | None] = lambda: None

    def find(
        self, report: LinkReport, devices: Mapping[str, DeviceSpec], lost: Container[str], now_ns: int
    ) -> frozenset[str]:
        """Return the devices of a link that are silent, and have been so for less than a day."""
        sleeping = set()
        for device in report.devices:
            if (spec := devices.get(device.name)) is None or not spec.model.may_sleep():
                continue
            identity = spec.uids.device or device.name
            if report.is_up and device.state in {"ok", "degraded"} and device.name not in lost:
                self._awake_ns[identity] = now_ns
                self._responded.add(identity)
            elif identity not in self._responded and self._has_alarm(spec, report, devices):
                self._awake_ns[identity] = now_ns - SLEEP_MAX_NS
            elif now_ns - self._awake_ns.setdefault(identity, now_ns) < SLEEP_MAX_NS:
                sleeping.add(device.name)
        return frozenset(sleeping)

    def _has_alarm(self, spec: DeviceSpec, report: LinkReport, devices: Mapping[str, DeviceSpec]) -> bool:
        """Return whether a device has a connection alarm, or its link if that has only such devices."""
        if (alarms := self.alarms()) is None:
            return False
        if alarms.active_faults(spec.name, part=CONNECTION_PART):
            return True
        is_down = any(fault.code == LINK_DOWN for fault in alarms.active_faults(link_source(spec.link or "")))
        return is_down and all(
            item.name in devices and devices[item.name].model.may_sleep() for item in report.devices
        )

    def forget(self, report: LinkReport, devices: Mapping[str, DeviceSpec]) -> None:
        """Start the day again for the devices of a link that is closed, because the partner reads them."""
        for device in report.devices if self._awake_ns else ():
            if (spec := devices.get(device.name)) is not None:
                self._awake_ns.pop(identity := spec.uids.device or device.name, None)
                self._responded.discard(identity)


def without_failures(report: LinkReport, sleeping: frozenset[str]) -> LinkReport:
    """Return a report in which sleeping devices are only awaited. A link with no others counts as up."""
    devices = [replace(item, state="unknown") if item.name in sleeping else item for item in report.devices]
    remark = f"switched off, as expected at night: {first_few(sorted(sleeping), _NAMED_MAX)}"
    report = replace(
        report, devices=tuple(devices), warning="; ".join(filter(None, (report.warning, remark)))
    )
    if len(sleeping) < len(devices):
        return report
    return replace(report, state=LinkState.UP, reason="", wire=replace(report.wire, in_flight=0))
