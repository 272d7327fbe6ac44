"""Keeps peers from filtering the tags that alarms, calculated tags and windows evaluate."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from gateway.config.site import Site
from gateway.core.driver import CompiledLink, SourceFilteringLink
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan

if TYPE_CHECKING:
    from gateway.pipeline.windows.plan import WindowPlan


def limit_source_filters(
    site: Site, links: Mapping[str, CompiledLink], virtual: VirtualPlan, windows: WindowPlan | None
) -> dict[str, CompiledLink]:
    """Return replacements for the links whose peers apply deadbands."""
    filtering = {
        name: link
        for name, link in links.items()
        if isinstance(link, SourceFilteringLink) and link.deadband_tags
    }
    inputs = set(_inputs(virtual, windows)) if filtering else set()

    def is_evaluated(name: str) -> bool:
        device, _, tag = name.partition("/")
        return name in inputs or site.devices[device].tags[tag].model.alarm is not None

    return {
        name: link.with_unfiltered(frozenset(filter(is_evaluated, link.deadband_tags)))
        for name, link in filtering.items()
    }


def _inputs(virtual: VirtualPlan, windows: WindowPlan | None) -> Iterator[str]:
    for point in virtual.points:
        yield from (source.tag for source in point.inputs)
    for group in () if windows is None else windows.groups:
        yield from (group.input_of(column).name for column in range(len(group.tags)))
