"""Builds the layouts of a polled device."""

from __future__ import annotations

from gateway.config.site import DeviceSpec, TagSpec
from gateway.core.point import Layout


def layouts_by_scan(device: DeviceSpec) -> list[tuple[Layout, list[TagSpec]]]:
    """Return a new layout for each scan class, together with its tags in point order."""
    by_scan: dict[str, list[TagSpec]] = {}
    for tag in device.tags.values():
        by_scan.setdefault(tag.model.scan, []).append(tag)
    return [
        (
            Layout(
                device=device.name,
                scan=scan,
                points=[tag.point for tag in tags],
                attributes=device.attributes,
            ),
            tags,
        )
        for scan, tags in by_scan.items()
    ]
