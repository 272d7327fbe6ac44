"""The state that users see for a link, whatever its driver: up only while values can flow."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.core.driver import LinkReport, LinkState
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, INVALID, NOT_YET_READ, Quality
from gateway.pipeline.flow.image import Image


def effective_report(report: LinkReport, qualities: Iterable[Quality | tuple[Quality, ...]]) -> LinkReport:
    """Return the report, with another state and a reason if the connection is open but delivers nothing.

    `qualities` has the current quality of each of the link's layouts. It is read only if no device is `ok`.
    A passive link stays up while it waits for a device; its driver decides when the device is overdue.
    """
    if not report.is_up or not report.devices:
        return report
    devices = []
    for device in report.devices:
        if device.state == "ok" or (report.is_passive and device.state == "unknown"):
            return report
        devices.append(device)
    if all(device.state == "demoted" for device in devices):
        return _with_state(
            report, LinkState.DOWN, "connected, but no device is responding", devices[0].reason
        )
    is_lost = False
    for quality in qualities:
        for bits in set(quality) if isinstance(quality, tuple) else (quality,):
            if not bits & BAD or bits & INVALID:  # an invalid value still shows that the device delivers data
                return report
            is_lost = is_lost or bool(bits & COMM_LOST)
    if all(device.reason for device in devices):
        return _with_state(report, LinkState.DOWN, "connected, but no tag has a value", devices[0].reason)
    if is_lost:
        return _with_state(report, LinkState.CONNECTING, "connected, waiting for the first value")
    return report  # nothing has been read yet, or the tags are only written


def lost_devices(report: LinkReport, layouts: Iterable[Layout], image: Image) -> set[str]:
    """Return the degraded devices whose requests have failed, and of which no tag could be read."""
    lost = {device.name for device in report.devices if device.state == "degraded" and device.failures}
    for layout in layouts if lost else ():
        if layout.device in lost and image.has(layout):
            quality = image.snapshot(layout).quality
            qualities = (quality,) if isinstance(quality, int) else quality
            if not all(bits & (COMM_LOST | NOT_YET_READ) for bits in qualities):
                lost.remove(layout.device)
    return lost


def _with_state(report: LinkReport, state: LinkState, *reasons: str) -> LinkReport:
    return msgspec.structs.replace(
        report, state=state, reason=": ".join(filter(None, reasons)), is_unresponsive=True
    )
