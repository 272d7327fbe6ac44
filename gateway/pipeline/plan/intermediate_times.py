"""Finds the double points whose intermediate state is suppressed."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.config.site import Site
from gateway.config.switchgear_tag import SwitchgearTag
from gateway.core.point import Layout


def intermediate_times(site: Site, layouts: Iterable[Layout]) -> dict[Layout, dict[int, int]]:
    """Return each tag's `suppress_intermediate`, by layout and column."""
    times: dict[Layout, dict[int, int]] = {}
    for layout in layouts:
        device = None if layout.scan else site.devices.get(layout.device)
        for column, point in enumerate(() if device is None else layout.declared_points):
            spec = None if device is None else device.tags.get(point.tag)
            if spec is None or not isinstance(spec.model, SwitchgearTag):
                break  # the device's other tags have the same model
            if spec.model.suppress_intermediate_ns:
                times.setdefault(layout, {})[column] = spec.model.suppress_intermediate_ns
    return times
