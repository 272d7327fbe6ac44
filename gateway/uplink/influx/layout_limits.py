"""Warns of publish rules whose tables exceed the default limits of InfluxDB 3 Core."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.config.site import Site
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.pipeline.plan.subscriptions import rule_subscription
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.topic import TopicTemplate, attribute_names, placeholder_values

_TABLES: Final = 2_000
_TAGS_IN_COLUMNS: Final = 248  # of 500 columns; each tag may need a second one for its quality
_NARROW: Final = '`topic: "{device}/{tag}"` with `measurement: readings`, if the server is InfluxDB 3'


def limit_warnings(site: Site, uplink: str, layouts: Iterable[Layout]) -> Iterator[Problem]:
    """Yield a warning for the rule that exceeds the number of tables, and for each with too many columns."""
    indexed, gateway = IndexedLayouts.of(layouts), site.public_name
    tables: dict[bytes, set[str]] = {}  # the tags that have a column, by measurement
    for rule in (rule for rule in site.publish if rule.uplink == uplink):
        count, widest = len(tables), b""
        for layout, columns in rule_subscription(rule).select(indexed):
            template = TopicTemplate(rule.model.measurement, attributes=attribute_names(layout))
            points = [layout.points[column] for column in columns]
            for point in points if rule.is_per_tag else [None]:
                try:
                    name = template.render(placeholder_values(layout, point, gateway=gateway, site=site.site))
                except RuleError:  # reported where the rule is compiled
                    continue
                tags = tables.setdefault(name, set())
                if point is None:
                    tags.update(point.tag for point in points)
                    widest = name if len(tags) > len(tables.get(widest, ())) else widest
        if count <= _TABLES < len(tables):
            found = f"{len(tables)} measurements, of which InfluxDB 3 Core stores only {_TABLES}"
            yield Problem(rule.path, found, _NARROW)
        elif (width := len(tables.get(widest, ()))) > _TAGS_IN_COLUMNS:
            found = f"{width} tags in the measurement {widest.decode()}, which can exceed 500 columns"
            yield Problem(rule.path, found, _NARROW)
