"""Finds the layouts whose points can be reported one by one."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.core.driver import CompiledLink, MessageLink, ReportingLink, ScanningLink
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.resettable_counters import CounterBlock
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan


def message_layouts(links: Iterable[CompiledLink]) -> set[Layout]:
    """Return the layouts whose values arrive in messages."""
    pushing = [link for link in links if isinstance(link, MessageLink) and link.delivers_messages]
    return {layout for link in pushing for layout in link.layouts}


def partial_layouts(
    links: Iterable[CompiledLink], virtual: VirtualPlan, counters: Iterable[CounterBlock]
) -> set[Layout]:
    """Return the layouts whose batches may lack points in normal operation.

    Scans, time windows and the values that features supply are always complete. A message counts as
    complete with the fields that it has.
    """
    partial = {block.layout for block in counters}  # a reset is an event of one counter
    scanned: set[Layout] = set()
    for link in links:
        if not isinstance(link, ReportingLink):
            scanned.update(link.layouts)
            continue
        if isinstance(link, ScanningLink):
            scanned.update(link.scanned_layouts())
        partial.update(set(link.layouts) - scanned - message_layouts([link]))
    # After an event, only the calculated tags that it affects are reported.
    after_events = {
        point.shown.point.name
        for point in virtual.points
        if any(isinstance(source, Layout) and source not in scanned for source in point.sources)
    }
    partial.update(layout for layout in virtual.layouts if layout.points[0].name in after_events)
    return partial
