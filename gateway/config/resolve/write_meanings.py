"""Finds the `WriteMeaning` of a configured tag."""

from __future__ import annotations

import hashlib

from gateway.config.resolve.field_points import FieldPoints
from gateway.core.changes.write_meaning import WriteMeaning
from gateway.core.point import Point


def write_meaning(points: FieldPoints, point: Point) -> WriteMeaning | None:
    """Return what a value for a point stands for, or None if the point is read-only."""
    if not point.writable:
        return None
    at = points.of(point.name)
    parts = () if at is None else (at.link.address, at.station, at.address, *sorted(at.outputs))
    return WriteMeaning(hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16], point.type, point.unit)
