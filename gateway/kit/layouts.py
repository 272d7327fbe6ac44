"""Builds the layouts of a polled device."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tags.device_tags import DeviceTags, per_template
from gateway.core.point import DevicePoints, Layout, SharedPoints


def layouts_by_scan(device: DeviceSpec) -> list[tuple[Layout, list[TagSpec]]]:
    """Return a new layout for each scan class, together with its tags in point order."""
    layouts = [(layout, [device.tags[tag] for tag in layout.index]) for layout in scan_layouts(device)]
    for layout, tags in layouts:
        layout.raw_types = tuple([tag.model.value_type() for tag in tags])
    return layouts


def scan_layouts(device: DeviceSpec, *, key: Callable[[TagSpec], Any] | None = None) -> list[Layout]:
    """Return a new layout for each scan class, with the tags in declared order or sorted by `key`.

    Devices of one template share their points and tag index if `key` is the same function object.
    """
    classes = per_template(device.tags, _points_by_scan, key)
    return [_layout(device, scan, shared) for scan, shared in classes.items()]


def _points_by_scan(
    specs: Mapping[str, TagSpec], key: Callable[[TagSpec], Any] | None
) -> dict[str, SharedPoints]:
    by_scan: dict[str, list[TagSpec]] = {}
    for tag in specs.values():
        by_scan.setdefault(tag.model.scan, []).append(tag)
    return {scan: _shared_points(tags, key, specs) for scan, tags in by_scan.items()}


def _shared_points(
    tags: Iterable[TagSpec], key: Callable[[TagSpec], Any] | None, origin: object
) -> SharedPoints:
    points = tuple([tag.point for tag in (tags if key is None else sorted(tags, key=key))])
    return SharedPoints(points, {point.tag: column for column, point in enumerate(points)}, origin)


def _layout(device: DeviceSpec, scan: str, shared: SharedPoints) -> Layout:
    points = DevicePoints(device.name, shared) if isinstance(device.tags, DeviceTags) else shared.points
    return Layout(device=device.name, scan=scan, points=points, attributes=device.attributes)


def device_layout(device: DeviceSpec) -> Layout:
    """Return a new layout with all tags of a device that is not polled, in declared order."""
    return _layout(device, "", per_template(device.tags, _all_points))


def _all_points(specs: Mapping[str, TagSpec]) -> SharedPoints:
    return _shared_points(specs.values(), None, specs)
