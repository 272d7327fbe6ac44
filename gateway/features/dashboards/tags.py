"""Describes tags for widgets: suitable kinds, a gauge's default scale, alarm limits and current alarms."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator

import msgspec

from gateway.config.keys.alarms import TagAlarm
from gateway.core.alarms import Alarms
from gateway.core.point import NUMBER_TYPES, Point, ValueType
from gateway.features.dashboards.model import Kind, Total
from gateway.features.dashboards.units import suitable_totals
from gateway.pipeline.plan.compiled import CompiledSite


class TagLimit(msgspec.Struct, frozen=True, kw_only=True):
    """An alarm limit of a tag."""

    condition: str  # low_low, low, high or high_high
    value: float


class TagAlarmState(msgspec.Struct, frozen=True, kw_only=True):
    """An alarm of a tag that is active or unacknowledged, and not shelved or out of service."""

    name: str  # device/tag:condition
    condition: str
    priority: str
    text: str
    active: bool
    acknowledged: bool


class WidgetTag(msgspec.Struct, frozen=True, kw_only=True):
    """The facts about a tag that widgets need in addition to its value."""

    name: str
    unit: str
    kinds: list[Kind]  # the suitable kinds of widget, the best first
    totals: list[Total]  # the suitable functions of a bar chart, the best first
    is_float: bool  # a widget can round its values
    low: float  # the default scale of a gauge
    high: float
    limits: list[TagLimit]
    alarms: list[TagAlarmState]  # the active ones first, by priority


def describe_tags(compiled: CompiledSite, alarms: Alarms | None, names: Iterable[str]) -> list[WidgetTag]:
    """Describe the tags that exist among `names`, in order. Without the alarm service, no tag has limits."""
    names = list(dict.fromkeys(names))
    points = {point.name: point for point in find_points(compiled, names)}
    return [_describe(compiled, alarms, points[name]) for name in names if name in points]


def find_points(compiled: CompiledSite, names: Iterable[str]) -> Iterator[Point]:
    """Yield the points of the tags that exist among `names`."""
    by_device: dict[str, list[str]] = {}
    for name in names:
        device, _, tag = name.partition("/")
        by_device.setdefault(device, []).append(tag)
    for layout in compiled.shown:
        if layout.device in by_device and not layout.is_inner:
            yield from (
                layout.points[layout.index[tag]] for tag in by_device[layout.device] if tag in layout.index
            )


def _describe(compiled: CompiledSite, alarms: Alarms | None, point: Point) -> WidgetTag:
    device = compiled.site.devices.get(point.device)
    spec = None if device is None else device.tags.get(point.tag)
    alarm = None if spec is None or alarms is None else spec.model.alarm
    limits = [
        TagLimit(condition=name, value=limit.limit) for name, limit in (alarm.limits() if alarm else ())
    ]
    writable = compiled.writables.get(point.name) if point.writable else None
    if point.low is None and writable is not None:
        low, high = default_scale(writable.low, writable.high, [limit.value for limit in limits])
    else:
        low, high = default_scale(point.low, point.high, [limit.value for limit in limits])
    return WidgetTag(
        name=point.name,
        unit=point.unit,
        kinds=suitable_kinds(point, has_limits=bool(limits)),
        totals=suitable_totals(point),
        is_float=point.type is ValueType.FLOAT,
        low=low,
        high=high,
        limits=limits,
        alarms=[] if alarm is None or alarms is None else _current(alarms, point.name, alarm),
    )


def suitable_kinds(point: Point, *, has_limits: bool) -> list[Kind]:
    """Return the kinds of widget that can show a tag, the best first."""
    kinds: list[Kind]
    if point.type is ValueType.BOOL or point.labels or point.states:
        kinds = ["state", "trend"]
    elif point.type not in NUMBER_TYPES:
        kinds = ["value"]
    elif has_limits or point.unit == "%" or (point.low is not None and point.high is not None):
        kinds = ["gauge", "value", "trend"]
    else:
        kinds = ["value", "gauge", "trend"]
    if suitable_totals(point):
        kinds.append("bars")
    return ["setpoint", *kinds] if point.writable else kinds


def default_scale(low: float | None, high: float | None, limits: list[float]) -> tuple[float, float]:
    """Return a gauge's scale: the tag's range, or else round numbers around its alarm limits, or 0 to 100."""
    if low is not None and high is not None and 0 < high - low < math.inf:
        return low, high
    marks = [mark for mark in (low, high, *limits) if mark is not None and 1e-100 < abs(mark) < 1e100]
    if not marks:
        return 0, 100
    first, last = min(0, *marks), max(0, *marks)
    return -_round_up(-first * 1.2), _round_up(last * 1.2 or -first * 0.2)


def _round_up(number: float) -> float:
    """Round a number that is not negative up to a multiple of half a power of ten."""
    if number == 0:
        return 0
    step = 10.0 ** math.floor(math.log10(number)) / 2
    return float(f"{math.ceil(number / step - 1e-9) * step:.3g}")


def _current(alarms: Alarms, tag: str, alarm: TagAlarm) -> list[TagAlarmState]:
    states = [alarms.find(f"{tag}:{condition}") for condition, _ in alarm.conditions()]
    listed = [state for state in states if state and state.is_retained and not state.is_silenced_by_operator]
    return [
        TagAlarmState(
            name=state.name,
            condition=state.condition,
            priority=state.priority.name.lower(),
            text=state.text,
            active=state.is_active,
            acknowledged=state.is_acknowledged,
        )
        for state in sorted(
            listed, key=lambda state: (not state.is_active, -state.priority, -len(state.condition))
        )
    ]
