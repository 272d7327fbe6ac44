"""Builds the layouts of counters that a server's clients can reset, one per source layout."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from gateway.config.resolve.calculated import ResettableCounterTag
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import Site, TagSpec
from gateway.core.aggregates.meter import may_fall
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import INTERNAL_PREFIX, Layout
from gateway.pipeline.flow.calculated.resettable_counters import CounterBlock
from gateway.pipeline.plan.calculated.input_origins import InputOrigins


def resettable_counter_blocks(
    site: Site, layouts: Sequence[Layout], previous: Iterable[Layout]
) -> Iterator[CounterBlock]:
    """Yield the blocks of resettable counters, reusing unchanged layouts from `previous`."""
    layout_index = LayoutIndex(layouts)
    before = {(layout.scan, layout.points): layout for layout in previous}
    groups: dict[tuple[str, Layout], list[tuple[TagSpec, int]]] = {}
    for device in site.devices.values():
        if not device.name.startswith(INTERNAL_PREFIX):
            continue
        for spec in device.tags.values():
            if (
                isinstance(spec.model, ResettableCounterTag)
                and (location := layout_index.find_point(spec.model.source)) is not None
            ):
                layout, column = location
                groups.setdefault((device.name, layout), []).append((spec, column))
    field_points = FieldPoints(site)
    origins = InputOrigins(field_points)
    for (name, source), members in groups.items():
        points = tuple([spec.point for spec, _column in members])
        new_layout = Layout(
            device=name, scan=source.scan, points=points, attributes=site.devices[name].attributes
        )
        yield CounterBlock(
            layout=before.get((new_layout.scan, new_layout.points), new_layout),
            source=source,
            columns=tuple([column for _spec, column in members]),
            jumps=tuple([_jump_flags(site, spec) for spec, _column in members]),
            identities={point.name: _identity(field_points, point.name) for point in points},
            origins={spec.point.name: origins.of_point(source.points[column]) for spec, column in members},
            falling=frozenset(spec.point.name for spec, column in members if may_fall(source.points[column])),
        )


def _jump_flags(site: Site, spec: TagSpec) -> int:
    assert isinstance(spec.model, ResettableCounterTag)
    device, _, tag = spec.model.source.partition("/")
    return site.devices[device].tags[tag].model.jump_flags


def _identity(points: FieldPoints, name: str) -> str:
    """Return `COUNTER since SERVER cleared it` with the identities of both."""
    counter, since, rest = points.identity(name).rpartition(" since ")
    server, space, ending = rest.partition(" ")
    return f"{counter}{since}{points.links[server].identity}{space}{ending}"
