"""Determines which tags are metrics of an edge node, and their metric names."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TypeAlias

from gateway.config.site import PublishRule
from gateway.core.point import Layout
from gateway.pipeline.flow.streams.stream import Stream

Reported: TypeAlias = Iterable[tuple[Stream, PublishRule | None]]
"""Streams, each paired with its publish rule."""


def metrics_of(streams: Reported) -> dict[Layout, tuple[int, ...]]:
    """Return, for each layout, the columns that the uplink's rules publish as metrics."""
    columns_by_layout: dict[Layout, set[int]] = {}
    for stream, _rule in streams:
        for layout, columns in stream.columns.items():
            columns_by_layout.setdefault(layout, set()).update(columns)
    return {layout: tuple(sorted(columns)) for layout, columns in columns_by_layout.items()}


def unpublished_tags(streams: Reported, draining: Collection[str]) -> set[str]:
    """Return the tags that are metrics only for the backlogs of the streams in `draining`."""
    removed, published = set[str](), set[str]()
    for stream, _rule in streams if draining else ():
        tags = removed if stream.name in draining else published
        for layout, columns in stream.columns.items():
            tags.update(layout.points[column].name for column in columns)
    return removed - published


def names_of(streams: Reported) -> dict[str, str]:
    """Return the metric names that rules rename or nest, keyed by `device/tag`."""
    names: dict[str, str] = {}
    for stream, rule in streams:
        if rule is None or not (rule.model.rename or rule.model.nest):
            continue
        for layout, columns in stream.columns.items():
            for column in columns:
                point = layout.points[column]
                names[point.name] = rule.model.metric_name(point.tag)
    return names
