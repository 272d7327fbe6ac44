"""Builds the layouts of counters that a server's clients can reset, one per source layout."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from gateway.config.calculated import TallyTag
from gateway.config.site import Site, TagSpec
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import INNER, Layout
from gateway.pipeline.flow.resettable_counters import TallyBlock


def tally_blocks(site: Site, layouts: Sequence[Layout], previous: Iterable[Layout]) -> Iterator[TallyBlock]:
    """Yield the blocks of resettable counters, reusing unchanged layouts from `previous`."""
    layout_index = LayoutIndex(layouts)
    before = {(layout.scan, layout.points): layout for layout in previous}
    groups: dict[tuple[str, Layout], list[tuple[TagSpec, int]]] = {}
    for device in site.devices.values():
        if not device.name.startswith(INNER):
            continue
        for spec in device.tags.values():
            if (
                isinstance(spec.model, TallyTag)
                and (location := layout_index.named(spec.model.source)) is not None
            ):
                layout, column = location
                groups.setdefault((device.name, layout), []).append((spec, column))
    for (name, source), members in groups.items():
        points = tuple([spec.point for spec, _column in members])
        new_layout = Layout(
            device=name, scan=source.scan, points=points, attributes=site.devices[name].attributes
        )
        yield TallyBlock(
            layout=before.get((new_layout.scan, new_layout.points), new_layout),
            source=source,
            columns=tuple([column for _spec, column in members]),
            jumps=tuple([_jumps(site, spec) for spec, _column in members]),
        )


def _jumps(site: Site, spec: TagSpec) -> int:
    assert isinstance(spec.model, TallyTag)
    device, _, tag = spec.model.source.partition("/")
    return site.devices[device].tags[tag].model.jump_flags
