"""Tags over time of a configuration, compiled: what each is made of, and which spans they share."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.config.device_tags import DeviceTags, TemplateTags, tags_with
from gateway.config.site import Site, TagSpec
from gateway.config.tag import Tag
from gateway.config.values import duration_text
from gateway.config.virtual import VirtualTag, is_over_time
from gateway.config.window_keys import Call, call_of, every_of
from gateway.config.windows import condition_name, tag_in
from gateway.config.zones import zone_of
from gateway.core.errors import Problem
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import INNER, Layout, Point, TemplatePoints, ValueType
from gateway.core.time_spans import OVER_TRUTH
from gateway.pipeline.flow.image import stale_after_ns
from gateway.pipeline.flow.virtual_plan import VirtualPlan
from gateway.pipeline.plan.history_rule import recorded_at_all, recorded_each_scan
from gateway.pipeline.plan.window_arguments import derived_sources
from gateway.pipeline.windows.plan import OF_READINGS, ValuePosition, WindowGroup, WindowPlan, WindowTag

_TYPES: Final = {  # of what stands in a function over time; else numbers
    "count": set(ValueType),
    "stuck": {ValueType.BOOL, ValueType.INT, ValueType.FLOAT},
    **{function: {ValueType.BOOL} for function in OVER_TRUTH},
}
_NUMBERS: Final = {ValueType.INT, ValueType.FLOAT}
_NOT_OF_THE_VALUE: Final = frozenset(Tag.model_fields) - {"expr", "convert", "result"}


class _Key(NamedTuple):
    """Tags with the same are told together."""

    device: str
    every: str | None
    over_ns: int | None
    while_: str | None
    so_far: bool
    late_ns: int | None
    offset_ns: int | None


class _Alike(NamedTuple):
    """Tags with the same spans, as devices of a template have them."""

    specs: tuple[TagSpec, ...]
    points: tuple[Point, ...]


class Grouped(NamedTuple):
    """A layout for tags with the same spans, before it is known what they are made of."""

    key: _Key
    layout: Layout
    alike: _Alike  # the same object for devices that say the same
    tags: Mapping[str, TagSpec]  # of the device

    def problem(self, spec: TagSpec, key: str, found: str, expected: str) -> Problem:
        """What is wrong with one of `alike`."""
        return Problem((*self.tags[spec.name].path, key), found, expected)

    def name_of(self, spec: TagSpec) -> str:
        """Of one of `alike`, as device/tag."""
        return f"{self.key.device}/{spec.name}"


def group_windows(site: Site, known: Iterable[Layout]) -> list[Grouped]:
    """Of the layouts `known` from before, those that say the same go on being used."""
    before: dict[str, list[Layout]] = {}
    for layout in known:
        before.setdefault(layout.device, []).append(layout)
    made: list[Grouped] = []
    of_templates: dict[TemplateTags, dict[_Key, _Alike]] = {}
    first: dict[_Key, Layout] = {}  # of devices that say the same
    for device in site.devices.values():
        tags = tags_with(device.tags, is_over_time)
        if isinstance(tags, DeviceTags):
            if tags.of_template not in of_templates:
                of_templates[tags.of_template] = _together(tags.of_template.specs.values())
            groups = of_templates[tags.of_template]
        else:
            groups = _together(tags.values())
        for key, alike in groups.items():
            layout = Layout(
                device=device.name,
                scan="",
                points=TemplatePoints(device.name, alike.points),
                attributes=device.attributes,
                is_of_spans=key.over_ns is None and not key.so_far,
                like=first.get(key),
            )
            first.setdefault(key, layout)
            same = next((one for one in before.get(device.name, ()) if _says_the_same(one, layout)), layout)
            made.append(Grouped(key._replace(device=device.name), same, alike, tags))
    return made


def _together(specs: Iterable[TagSpec]) -> dict[_Key, _Alike]:
    """By their spans; the keys have no device."""
    groups: dict[_Key, list[TagSpec]] = {}
    for spec in specs:
        groups.setdefault(_key("", _model(spec)), []).append(spec)
    return {key: _Alike(tuple(own), tuple([one.point for one in own])) for key, own in groups.items()}


def _key(device: str, model: VirtualTag) -> _Key:
    while_ = None if model.while_ is None else model.while_.strip()
    return _Key(device, model.every, model.over, while_, model.so_far, model.late, model.offset or None)


def _says_the_same(one: Layout, other: Layout) -> bool:
    if (one.is_of_spans, one.attributes, len(one)) != (other.is_of_spans, other.attributes, len(other)):
        return False
    return one.points == other.points


def compile_windows(
    site: Site, grouped: Sequence[Grouped], layouts: Iterable[Layout], virtual: VirtualPlan
) -> tuple[WindowPlan, list[Problem]]:
    """The plan, and each fault with its place. `layouts`: all that there are, those of `grouped` too."""
    problems: list[Problem] = []
    places = LayoutIndex(layouts)
    needs = {one.shown.point.name: [made_of.tag for made_of in one.inputs] for one in virtual.points}
    over_time = {group.layout for group in grouped}
    sources_of = _Sources(site, places, {*over_time, *virtual.layouts}, needs, problems)
    groups: list[WindowGroup] = []
    of_spans = _lengths(grouped, virtual)
    for group in grouped:
        found = sources_of.group(group)
        condition = None if group.key.while_ is None else _condition(site, group, places, problems)
        if condition is not None:
            for spec in group.alike.specs:
                name = condition.layout.points[condition.column].name
                needs.setdefault(group.name_of(spec), []).append(name)
        if found is not None and (condition is None) is (group.key.while_ is None):
            every = None if group.key.every is None else every_of(group.key.every, group.key.offset_ns)
            groups.append(
                WindowGroup(
                    layout=group.layout,
                    sources=found.sources,
                    tags=found.tags,
                    every=every,
                    over_ns=group.key.over_ns or 0,
                    condition=condition,
                    so_far=group.key.so_far,
                    late_ns=group.key.late_ns or 0,
                    said=_said(group.key),
                )
            )
    if needs:  # else each is made of what devices say
        problems += _cycles(grouped, needs)
        names = {name for found in needs.values() for name in found}
        within = {
            name for name in names if (place := places.named(name)) is not None and place[0] in over_time
        }
        groups.sort(key=lambda group: max(_depth(one.name, needs, within) for one in group.layout.points))
    all_sources = {source for group in groups for source in group.sources}
    holds_ns = {
        layout: stale_after_ns(site.scans[layout.scan].every_ns)
        for layout in all_sources
        if layout.scan in site.scans and site.scans[layout.scan].every_ns
    }
    counted = _counted(groups, holds_ns)
    plan = WindowPlan(
        groups=tuple(groups),
        holds_ns=holds_ns,
        of_spans=of_spans,
        recorded=recorded_at_all(site, [layout for layout in all_sources if not layout.is_inner]),
        counted=counted,
        recorded_each_scan=recorded_each_scan(site, counted),
        derived=derived_sources(groups, virtual, places),
        definition=_Definitions(site).of,
        zone=zone_of(site.time_zone),
    )
    return plan, problems


class _Definitions:
    """The keys that determine the value of a tag, such as its address and scale, to compare at a reload."""

    def __init__(self, site: Site) -> None:
        self._devices: Final = site.devices
        self._known: Final[dict[int, object]] = {}  # by id of the model, which devices of a template share

    def of(self, point: Point) -> object:
        """Return them, or None for a point that is not a configured tag."""
        device = self._devices.get(point.device)
        spec = None if device is None else device.tags.get(point.tag)
        if spec is None:
            return None
        if id(spec.model) not in self._known:
            self._known[id(spec.model)] = [pair for pair in spec.model if pair[0] not in _NOT_OF_THE_VALUE]
        return self._known[id(spec.model)]


def _counted(groups: Iterable[WindowGroup], polled: Collection[Layout]) -> dict[Layout, set[int]]:
    """Return `WindowPlan.counted`."""
    counted: dict[Layout, set[int]] = {}
    for group in groups:
        for tag in group.tags:
            source = group.sources[tag.source]
            if tag.function in OF_READINGS and source in polled and not source.is_inner:
                counted.setdefault(source, set()).add(tag.column)
    return counted


class _Made(NamedTuple):
    """What tags with the same spans are made of."""

    sources: tuple[Layout, ...]
    tags: tuple[WindowTag, ...]


class _Sources:
    """Finds what tags are made of: of devices that say the same, once."""

    def __init__(
        self,
        site: Site,
        places: LayoutIndex,
        calculated: Collection[Layout],
        needs: dict[str, list[str]],
        problems: list[Problem],
    ) -> None:
        """`calculated`: layouts that no device has. What tags need of them is added to `needs`."""
        self._site: Final = site
        self._places: Final = places
        self._calculated: Final = calculated
        self._needs: Final = needs
        self._problems: Final = problems
        self._tags_of: Final = _Tags()
        self._known: Final[dict[int, _Made]] = {}  # by id of what is alike
        self._same: Final[dict[tuple[WindowTag, ...], tuple[WindowTag, ...]]] = {}

    def group(self, group: Grouped) -> _Made | None:
        """None where one of them has a fault."""
        known = self._known.get(id(group.alike))
        if known is not None:
            own = [self._places.alike(layout, group.key.device) for layout in known.sources]
            sources = tuple([layout for layout in own if layout is not None])
            if len(sources) == len(own):
                return _Made(sources, known.tags)
        tags, found, is_alone = list[WindowTag](), dict[Layout, int](), True
        for spec in group.alike.specs:
            call = self._tags_of.call(spec)
            place = _place(self._site, group, spec, call, self._places, self._problems)
            if place is None:
                continue
            layout, column = place
            tags.append(self._tags_of.tag(spec, found.setdefault(layout, len(found)), column))
            if layout in self._calculated:  # else nothing is within it
                self._needs[group.name_of(spec)] = [layout.points[column].name]
            is_alone = is_alone and layout not in self._calculated and "/" not in call.inside
        if len(tags) < len(group.alike.specs):
            return None
        made = _Made(tuple(found), self._same.setdefault(tuple(tags), tuple(tags)))
        if is_alone:
            self._known[id(group.alike)] = made
        return made


class _Tags:
    """What tags say: devices of a template share their models, and so what follows from them."""

    def __init__(self) -> None:
        self._calls: dict[str, Call] = {}
        self._tags: dict[tuple[int, int, int], WindowTag] = {}

    def call(self, spec: TagSpec) -> Call:
        """The function over time."""
        expr = _model(spec).expr
        found = self._calls.get(expr) or call_of(expr)
        assert found is not None
        return self._calls.setdefault(expr, found)

    def tag(self, spec: TagSpec, source: int, column: int) -> WindowTag:
        """`source` and `column`: as in `WindowTag`."""
        key = id(spec.model), source, column
        if key not in self._tags:
            self._tags[key] = _tag(_model(spec), self.call(spec), source, column)
        return self._tags[key]


def _lengths(grouped: Sequence[Grouped], virtual: VirtualPlan) -> dict[Layout, float]:
    """Layouts whose values are each of a whole span, with the seconds that one has, about."""
    spans = {
        one.layout: float(every_of(one.key.every).about_s) if one.key.every is not None else 1.0
        for one in grouped
        if one.key.over_ns is None and not one.key.so_far
    }
    made_of = {one.shown.point.name: one.sources for one in virtual.points}
    for layout in virtual.layouts:
        sources = made_of[layout.points[0].name]
        lengths = [spans[source] for source in sources if isinstance(source, Layout) and source in spans]
        if lengths and len(lengths) == len(sources):
            spans[layout] = min(lengths)
    return spans


def _depth(name: str, needs: Mapping[str, Sequence[str]], over_time: Collection[str]) -> int:
    """How many functions over time are within that of a tag: those inside are told first."""
    if name not in needs:
        return 0
    reached, depth, seen = set(needs[name]), 0, {name}
    while reached:
        depth += any(one in over_time for one in reached)
        seen |= reached
        reached = {below for one in reached for below in needs.get(one, ())} - seen
    return depth


def _said(key: _Key) -> str:
    if key.over_ns:
        return f"over {duration_text(key.over_ns)}"
    if key.while_ is not None:
        return f"while {key.while_}"
    offset = f", offset {duration_text(key.offset_ns)}" if key.offset_ns else ""
    return f"every {key.every}{offset}" + (f", late {duration_text(key.late_ns)}" if key.late_ns else "")


def _condition(
    site: Site, group: Grouped, places: LayoutIndex, problems: list[Problem]
) -> ValuePosition | None:
    """Where `while` is to be seen."""
    text = group.key.while_ or ""
    inner = f"{INNER}{group.key.device}/{condition_name(text)}"
    place = places.named(tag_in(text, group.key.device, site.devices) or inner)
    if place is None:
        return None  # its own fault is told where it is calculated
    kind = place[0].points[place[1]].type
    if kind is ValueType.BOOL:
        return ValuePosition(*place)
    found = f"{text}, which is {kind.value}"
    problems += [group.problem(one, "while", found, "what is true or false") for one in group.alike.specs]
    return None


def _place(
    site: Site, group: Grouped, spec: TagSpec, call: Call, places: LayoutIndex, problems: list[Problem]
) -> ValuePosition | None:
    """What a tag is made of."""
    function, inside = call.function, call.inside
    name = tag_in(inside, group.key.device, site.devices) or f"{INNER}{group.name_of(spec)}"
    place = places.named(name)
    if place is None:
        return None  # its own fault is told where it is calculated
    layout, column = place
    kind = layout.points[column].type
    if kind not in _TYPES.get(function, _NUMBERS):
        expected = "what is true or false" if function in OVER_TRUTH else "numbers"
        hint = f"; {', '.join(OVER_TRUTH)} take switches" if kind is ValueType.BOOL else ""
        found_text = f"{function} of {inside}, which is {kind.value}"
        problems.append(group.problem(spec, "expr", found_text, f"{expected}{hint}"))
        return None
    return ValuePosition(layout, column)


def _model(spec: TagSpec) -> VirtualTag:
    assert isinstance(spec.model, VirtualTag)
    return spec.model


def _tag(model: VirtualTag, call: Call, source: int, column: int) -> WindowTag:
    beyond = model.out_of_range
    return WindowTag(
        function=call.function,
        argument=call.argument,
        source=source,
        column=column,
        inside=call.inside,
        text=f"{model.expr.strip()}, {_said(_key('', model))}",
        below=beyond.below,
        above=beyond.above,
    )


def _cycles(grouped: Sequence[Grouped], needs: Mapping[str, Sequence[str]]) -> Iterable[Problem]:
    for group in grouped:
        for spec in group.alike.specs:
            own = group.name_of(spec)
            waiting, seen = list(needs.get(own, ())), set[str]()
            while waiting:
                name = waiting.pop()
                if name == own:
                    found = f"a cycle: {name} is made of itself"
                    yield group.problem(spec, "expr", found, "no tag that needs itself")
                    break
                if name not in seen:
                    seen.add(name)
                    waiting += needs.get(name, ())
