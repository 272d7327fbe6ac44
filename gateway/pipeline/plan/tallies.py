"""Counters that clients of a server may clear: a layout for those of each layout of counters."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from gateway.config.calculated import TallyTag
from gateway.config.site import Site, TagSpec
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import INNER, Layout
from gateway.pipeline.flow.resettable_counters import TallyBlock


def tally_blocks(site: Site, layouts: Sequence[Layout], known: Iterable[Layout]) -> Iterator[TallyBlock]:
    """Of the layouts `known` from before, those that say the same go on being used."""
    places = LayoutIndex(layouts)
    before = {(layout.scan, layout.points): layout for layout in known}
    groups: dict[tuple[str, Layout], list[tuple[TagSpec, int]]] = {}
    for device in site.devices.values():
        if not device.name.startswith(INNER):
            continue
        for spec in device.tags.values():
            if isinstance(spec.model, TallyTag) and (place := places.named(spec.model.source)) is not None:
                layout, column = place
                groups.setdefault((device.name, layout), []).append((spec, column))
    for (name, source), found in groups.items():
        points = tuple([spec.point for spec, _column in found])
        made = Layout(device=name, scan=source.scan, points=points, attributes=site.devices[name].attributes)
        yield TallyBlock(
            layout=before.get((made.scan, made.points), made),
            source=source,
            columns=tuple([column for _spec, column in found]),
            jumps=tuple([_jumps(site, spec) for spec, _column in found]),
        )


def _jumps(site: Site, spec: TagSpec) -> int:
    assert isinstance(spec.model, TallyTag)
    device, _, tag = spec.model.source.partition("/")
    return site.devices[device].tags[tag].model.jump_flags
