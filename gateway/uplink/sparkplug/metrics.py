"""Which tags are metrics of an edge node, and what they are called there."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from gateway.config.site import PublishRule
from gateway.core.point import Layout
from gateway.pipeline.flow.hub import Stream

Reported: TypeAlias = Iterable[tuple[Stream, PublishRule | None]]
"""Streams, each with the rule that it is of."""


def metrics_of(streams: Reported) -> dict[Layout, tuple[int, ...]]:
    """The columns of each layout that are metrics: all that the rules of an uplink are about."""
    found: dict[Layout, set[int]] = {}
    for stream, _rule in streams:
        for layout, columns in stream.columns.items():
            found.setdefault(layout, set()).update(columns)
    return {layout: tuple(sorted(columns)) for layout, columns in found.items()}


def names_of(streams: Reported) -> dict[str, str]:
    """Metrics that rules call otherwise than their tags, by `device/tag`."""
    names: dict[str, str] = {}
    for stream, rule in streams:
        if rule is None or not (rule.model.rename or rule.model.nest):
            continue
        for layout, columns in stream.columns.items():
            for column in columns:
                point = layout.points[column]
                names[point.name] = rule.model.metric_name(point.tag)
    return names
