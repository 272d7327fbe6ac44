"""Orders the groups of window tags whose spans end at the same time."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.windows.plan import WindowGroup


class WindowOrder:
    """Sorts groups so that each follows the windows that it aggregates."""

    def __init__(
        self,
        groups: Sequence[WindowGroup],
        virtual: VirtualPlan,
        needs: Mapping[str, Sequence[str]],
        over_time: Collection[str],
    ) -> None:
        """`needs` has the inputs of each tag, and `over_time` names the windows among those."""
        ranked = sorted(groups, key=lambda group: _rank(group, needs, over_time))
        numbers: dict[object, int] = {group.layout: number for number, group in enumerate(ranked)}
        sources = {point.shown.point.name: point.sources for point in virtual.points}
        self._windows = {group.layout: [group] for group in ranked}  # those behind each layout
        for layout in virtual.layouts:
            behind = [numbers[source] for source in sources[layout.points[0].name] if source in numbers]
            self._windows[layout] = [ranked[number] for number in sorted(behind)]
        self._seen: set[WindowGroup] = set()
        self.groups: list[WindowGroup] = []
        for group in ranked:
            self._add(group)

    def _add(self, group: WindowGroup) -> None:
        if group in self._seen:
            return
        self._seen.add(group)
        for source in group.sources:
            for inner in self._windows.get(source, ()):
                if inner.every == group.every:  # the rank orders spans of different lengths
                    self._add(inner)
        self.groups.append(group)

    def lagging(self) -> dict[Layout, list[int]]:
        """Return the columns that aggregate a result of the same span, but cannot be reported after it."""
        lagging: dict[Layout, list[int]] = {}
        pending = {group for group in self.groups if group.every is not None and group.is_of_spans}
        for group in self.groups:
            for number, source in enumerate(() if group.late_ns else group.sources):
                windows = self._windows.get(source, ()) if source.is_of_spans else ()
                if any(inner in pending and inner.every == group.every for inner in windows):
                    columns = [column for column, tag in enumerate(group.tags) if tag.source == number]
                    lagging.setdefault(group.layout, []).extend(columns)
            pending.discard(group)
        return lagging


def _rank(
    group: WindowGroup, needs: Mapping[str, Sequence[str]], over_time: Collection[str]
) -> tuple[float, int]:
    """Return a sort key by which inner spans end first."""
    depth = max(_depth(point.name, needs, over_time) for point in group.layout.points)
    length_s = float("inf") if group.every is None else group.every.nominal_s
    return length_s if depth else 0, depth


def _depth(name: str, needs: Mapping[str, Sequence[str]], over_time: Collection[str]) -> int:
    """Return the nesting depth of window functions in a tag. Inner ones are reported first."""
    if name not in needs:
        return 0
    reached, depth, seen = set(needs[name]), 0, {name}
    while reached:
        depth += any(dependency in over_time for dependency in reached)
        seen |= reached
        reached = {below for dependency in reached for below in needs.get(dependency, ())} - seen
    return depth
