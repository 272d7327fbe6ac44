"""Compiles window tags (aggregates over time): resolves their inputs and conditions."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.config.keys.window_keys import Call, parse_call, parse_every
from gateway.config.keys.zones import load_zone
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.windows import condition_name, referenced_tag
from gateway.config.site import Site, TagSpec
from gateway.config.tags.virtual import VirtualTag
from gateway.config.values import duration_text
from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS, READING_FUNCTIONS, SpanGrid
from gateway.core.errors import Problem
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import INTERNAL_PREFIX, Layout, ValueType
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.values.image import stale_after_ns
from gateway.pipeline.plan.calculated.input_origins import InputOrigins
from gateway.pipeline.plan.calculated.signatures import Signatures
from gateway.pipeline.plan.calculated.summed_meters import MeterFinder
from gateway.pipeline.plan.calculated.window_groups import (
    GroupedWindowTags,
    SpanSettings,
    span_settings,
    window_model,
)
from gateway.pipeline.plan.calculated.window_identity import WindowKeys
from gateway.pipeline.plan.calculated.window_order import WindowOrder
from gateway.pipeline.plan.history_rule import journaled_columns, recorded_each_scan
from gateway.pipeline.windows.plan import ValuePosition, WindowGroup, WindowPlan, WindowTag

_TYPES: Final = {  # allowed input types by window function; the default is numbers
    "count": set(ValueType),
    "stuck": {ValueType.BOOL, ValueType.INT, ValueType.FLOAT},
    **{function: {ValueType.BOOL} for function in BOOLEAN_FUNCTIONS},
}
_NUMBERS: Final = {ValueType.INT, ValueType.FLOAT}


def compile_windows(
    site: Site, grouped: Sequence[GroupedWindowTags], layouts: Iterable[Layout], virtual: VirtualPlan
) -> tuple[WindowPlan, list[Problem]]:
    """Return the window plan and the problems found.

    `layouts` are all layouts, including those of `grouped`.
    """
    problems: list[Problem] = []
    layout_index = LayoutIndex(layouts)
    needs = {
        point.shown.point.name: [tag_input.tag for tag_input in point.inputs] for point in virtual.points
    }
    over_time = {group.layout for group in grouped}
    sources_of = _Sources(site, layout_index, {*over_time, *virtual.layouts}, needs, problems)
    groups: list[WindowGroup] = []
    points = FieldPoints(site)
    keys = WindowKeys(Signatures(points))
    of_spans = _lengths(grouped, virtual)
    for group in grouped:
        resolved = sources_of.group(group)
        condition = None if group.key.while_ is None else _condition(site, group, layout_index, problems)
        if condition is not None:
            for spec in group.alike.specs:
                name = condition.layout.points[condition.column].name
                needs.setdefault(group.name_of(spec), []).append(name)
        if resolved is not None and (condition is None) is (group.key.while_ is None):
            every = None if group.key.every is None else parse_every(group.key.every, group.key.offset_ns)
            groups.append(
                WindowGroup(
                    layout=group.layout,
                    sources=resolved.sources,
                    tags=resolved.tags,
                    every=every,
                    over_ns=group.key.over_ns or 0,
                    condition=condition,
                    so_far=group.key.so_far,
                    late_ns=group.key.late_ns or 0,
                    description=_describe_window(group.key),
                    owner=points.identity(group.key.device),
                    place=keys.origins.place(group.key.device),
                    keys=keys.of(group.key.device, group.alike.specs, resolved.tags),
                )
            )
    origin = InputOrigins(points).of_point
    meters = MeterFinder(virtual, layout_index, identity=points.identity, origin=origin)
    if not problems:
        groups = meters.with_rules(groups, of_spans)
    lagging: Mapping[Layout, Sequence[int]] = {}
    if needs:  # otherwise all inputs are read directly from devices
        problems += _cycles(grouped, needs)
        names = {name for dependencies in needs.values() for name in dependencies}
        within = {
            name
            for name in names
            if (location := layout_index.find_point(name)) is not None and location[0] in over_time
        }
        order = WindowOrder(groups, virtual, needs, within)
        groups, lagging = order.groups, order.lagging()
    all_sources = dict.fromkeys(source for group in groups for source in group.sources)
    holds_ns = {
        layout: stale_after_ns(site.scans[layout.scan].every_ns)
        for layout in all_sources
        if layout.scan in site.scans and site.scans[layout.scan].every_ns
    }
    counted = _collect_counted(groups, holds_ns)
    plan = WindowPlan(
        groups=tuple(groups),
        holds_ns=holds_ns,
        of_spans=of_spans,
        grids=_grids(grouped, virtual),
        meter_sums=tuple(meters.sums),
        points=virtual.points,
        lagging=lagging,
        calculated=frozenset(virtual.layouts),
        recorded=journaled_columns(site, [layout for layout in all_sources if not layout.is_inner]),
        counted=counted,
        recorded_each_scan=recorded_each_scan(site, counted),
        origin=origin,
        identity=points.identity,
        zone=load_zone(site.time_zone),
    )
    return plan, problems


def _collect_counted(groups: Iterable[WindowGroup], polled: Collection[Layout]) -> dict[Layout, set[int]]:
    """Return `WindowPlan.counted`."""
    counted: dict[Layout, set[int]] = {}
    for group in groups:
        for tag in group.tags:
            source = group.sources[tag.source]
            if tag.function in READING_FUNCTIONS and source in polled and not source.is_inner:
                counted.setdefault(source, set()).add(tag.column)
    return counted


class _ResolvedInputs(NamedTuple):
    """The resolved inputs of a group of tags with the same spans."""

    sources: tuple[Layout, ...]
    tags: tuple[WindowTag, ...]


class _Sources:
    """Resolves the inputs of window tags, once for all devices with the same template."""

    def __init__(
        self,
        site: Site,
        layout_index: LayoutIndex,
        calculated: Collection[Layout],
        dependencies: dict[str, list[str]],
        problems: list[Problem],
    ) -> None:
        """`calculated` are the layouts not read from a device.

        Dependencies on them are added to `dependencies`.
        """
        self._site: Final = site
        self._layout_index: Final = layout_index
        self._calculated: Final = calculated
        self._dependencies: Final = dependencies
        self._problems: Final = problems
        self._tags_of: Final = _Tags()
        self._cache: Final[dict[int, _ResolvedInputs]] = {}  # by id of the `_SameSpanTags`
        self._same: Final[dict[tuple[WindowTag, ...], tuple[WindowTag, ...]]] = {}

    def group(self, group: GroupedWindowTags) -> _ResolvedInputs | None:
        """Resolve the inputs of a group. Return None if any of its tags has an error."""
        cached = self._cache.get(id(group.alike))
        if cached is not None:
            device_layouts = [
                self._layout_index.with_same_tags(layout, group.key.device) for layout in cached.sources
            ]
            sources = tuple([layout for layout in device_layouts if layout is not None])
            if len(sources) == len(device_layouts):
                return _ResolvedInputs(sources, cached.tags)
        tags, source_numbers, is_alone = list[WindowTag](), dict[Layout, int](), True
        for spec in group.alike.specs:
            call = self._tags_of.call(spec)
            location = _input_position(self._site, group, spec, call, self._layout_index, self._problems)
            if location is None:
                continue
            layout, column = location
            tags.append(
                self._tags_of.tag(spec, source_numbers.setdefault(layout, len(source_numbers)), column)
            )
            if layout in self._calculated:  # device tags have no further dependencies
                self._dependencies[group.name_of(spec)] = [layout.points[column].name]
            is_alone = is_alone and layout not in self._calculated and "/" not in call.inside
        if len(tags) < len(group.alike.specs):
            return None
        resolved = _ResolvedInputs(tuple(source_numbers), self._same.setdefault(tuple(tags), tuple(tags)))
        if is_alone:
            self._cache[id(group.alike)] = resolved
        return resolved


class _Tags:
    """A cache of parsed calls and `WindowTag` objects, shared by the devices of a template."""

    def __init__(self) -> None:
        self._calls: dict[str, Call] = {}
        self._tags: dict[tuple[int, int, int], WindowTag] = {}

    def call(self, spec: TagSpec) -> Call:
        """Return the parsed window function call of a tag."""
        expr = window_model(spec).expr
        call = self._calls.get(expr) or parse_call(expr)
        assert call is not None
        return self._calls.setdefault(expr, call)

    def tag(self, spec: TagSpec, source: int, column: int) -> WindowTag:
        """Return the cached `WindowTag` for a tag, source and column."""
        key = id(spec.model), source, column
        if key not in self._tags:
            self._tags[key] = _tag(window_model(spec), self.call(spec), source, column)
        return self._tags[key]


def _lengths(grouped: Sequence[GroupedWindowTags], virtual: VirtualPlan) -> dict[Layout, float]:
    """Return the layouts whose values each cover a whole span, with the approximate
    span length in seconds.
    """
    spans = {
        group.layout: float(parse_every(group.key.every).nominal_s) if group.key.every is not None else 1.0
        for group in grouped
        if group.key.over_ns is None and not group.key.so_far
    }
    sources_by_name = {point.shown.point.name: point.sources for point in virtual.points}
    for layout in virtual.layouts:
        sources = sources_by_name[layout.points[0].name]
        lengths = [spans[source] for source in sources if isinstance(source, Layout) and source in spans]
        if lengths and len(lengths) == len(sources):
            spans[layout] = min(lengths)
    return spans


def _grids(grouped: Sequence[GroupedWindowTags], virtual: VirtualPlan) -> dict[Layout, SpanGrid]:
    by_name = {point.shown.point.name: point.grid for point in virtual.points}
    grids = {group.layout: group.grid for group in grouped}
    grids |= {layout: by_name[layout.points[0].name] for layout in virtual.layouts}
    return {layout: grid for layout, grid in grids.items() if grid is not None}


def _describe_window(key: SpanSettings) -> str:
    if key.over_ns:
        return f"over {duration_text(key.over_ns)}"
    if key.while_ is not None:
        return f"while {key.while_}"
    offset = f", offset {duration_text(key.offset_ns)}" if key.offset_ns else ""
    return f"every {key.every}{offset}" + (f", late {duration_text(key.late_ns)}" if key.late_ns else "")


def _condition(
    site: Site, group: GroupedWindowTags, layout_index: LayoutIndex, problems: list[Problem]
) -> ValuePosition | None:
    """Return the layout and column of a group's `while` condition, or None on error."""
    text = group.key.while_ or ""
    inner = f"{INTERNAL_PREFIX}{group.key.device}/{condition_name(text)}"
    location = layout_index.find_point(referenced_tag(text, group.key.device, site.devices) or inner)
    if location is None:
        return None  # the error is reported when its expression is compiled
    kind = location[0].points[location[1]].type
    if kind is ValueType.BOOL:
        return ValuePosition(*location)
    actual = f"{text}, which is {kind.value}"
    problems += [group.problem(spec, "while", actual, "a boolean condition") for spec in group.alike.specs]
    return None


def _input_position(
    site: Site,
    group: GroupedWindowTags,
    spec: TagSpec,
    call: Call,
    layout_index: LayoutIndex,
    problems: list[Problem],
) -> ValuePosition | None:
    """Return the layout and column of a window tag's input, or None on error."""
    function, inside = call.function, call.inside
    name = referenced_tag(inside, group.key.device, site.devices) or f"{INTERNAL_PREFIX}{group.name_of(spec)}"
    location = layout_index.find_point(name)
    if location is None:
        return None  # the error is reported when its expression is compiled
    layout, column = location
    kind = layout.points[column].type
    if kind not in _TYPES.get(function, _NUMBERS):
        expected = "boolean values" if function in BOOLEAN_FUNCTIONS else "numbers"
        hint = f"; for boolean values use {', '.join(BOOLEAN_FUNCTIONS)}" if kind is ValueType.BOOL else ""
        found_text = f"{function} of {inside}, which is {kind.value}"
        problems.append(group.problem(spec, "expr", found_text, f"{expected}{hint}"))
        return None
    if function == "sum" and not layout.is_of_spans:
        expected = (
            "results of windows with the same every or while; for readings, use total or delta instead of sum"
        )
        problems.append(group.problem(spec, "expr", f"sum of {inside}", expected))
        return None
    return ValuePosition(layout, column)


def _tag(model: VirtualTag, call: Call, source: int, column: int) -> WindowTag:
    beyond = model.out_of_range
    return WindowTag(
        function=call.function,
        argument=call.argument,
        source=source,
        column=column,
        inside=call.inside,
        text=f"{model.expr.strip()}, {_describe_window(span_settings('', model))}",
        below=beyond.below,
        above=beyond.above,
    )


def _cycles(grouped: Sequence[GroupedWindowTags], needs: Mapping[str, Sequence[str]]) -> Iterable[Problem]:
    for group in grouped:
        for spec in group.alike.specs:
            tag_name = group.name_of(spec)
            waiting, seen = list(needs.get(tag_name, ())), set[str]()
            while waiting:
                name = waiting.pop()
                if name == tag_name:
                    actual = f"a cycle: {name} depends on itself"
                    yield group.problem(spec, "expr", actual, "no tag that depends on itself")
                    break
                if name not in seen:
                    seen.add(name)
                    waiting += needs.get(name, ())
