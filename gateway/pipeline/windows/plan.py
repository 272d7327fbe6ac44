"""The compiled time-window tags of a site, as input for the engine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import tzinfo
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core.aggregates.delta_state import CounterRule
from gateway.core.aggregates.time_functions import Function, function_for
from gateway.core.aggregates.time_spans import Every, SpanGrid
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import REPLACED, Quality
from gateway.pipeline.flow.calculated.virtual_plan import StateKey, VirtualPoint
from gateway.pipeline.flow.conversion.expressions import TagExpression, ValueAndQuality
from gateway.pipeline.translate.expressions.expression import Kind, compile_expression

_IDENTITY: Final = compile_expression("value", value=Kind.FLOAT)
COUNTING_FUNCTIONS: Final = ("count", "starts")  # a repeated reading would count twice
# These do not compare values with each other, so they count one for which an input was replaced or omitted.
_LEVEL_FUNCTIONS: Final = frozenset({"mean", "min", "max", "percentile", "total", "hours", "share"})
STEPS_PER_WINDOW: Final = 60  # number of steps in which an `over` window advances by its length
SO_FAR_NS: Final = 10 * NS_PER_S  # how often an unfinished span is published


class ValuePosition(NamedTuple):
    """The layout and column of a value."""

    layout: Layout
    column: int


class Formula(NamedTuple):
    """A tag or a part of an expression, within the argument of `delta`."""

    identity: str
    origin: str  # see `InputOrigins`
    inputs: tuple[ValuePosition, ...]
    call: Callable[..., Any] | None  # takes the values of the inputs; None for a tag
    may_fall: bool


class MeterTerm(NamedTuple):
    """A counter within a sum."""

    formula: Formula
    weight: float  # its constant factor
    scope: int  # the terms of a scope share their variable factors; those of scope 0 have none


class MeterSum(msgspec.Struct, frozen=True, eq=False):
    """A `delta` of several counters, or of a counter and a variable factor."""

    identity: str  # of the `delta` tag
    result: ValuePosition
    argument: ValuePosition
    terms: tuple[MeterTerm, ...]
    # A change of one of these applies to a meter's whole reading. Of a pair, only the smaller is a factor.
    factors: tuple[tuple[Formula, Formula | None], ...]
    delay_ns: int  # how long scan classes can delay a reading on its way into the sum
    is_correctable: bool = True  # false with `prev` or `dt`: a meter's jump only makes the span partial


class WindowTag(msgspec.Struct, frozen=True, kw_only=True):
    """The definition of a time-window tag. All devices of a template share one object."""

    function: str
    argument: float = 0.0  # for `percentile`, `until` and `stuck`
    source: int  # index in the group's sources
    column: int  # column in that source
    inside: str  # source text inside the function call
    text: str  # the definition as configured
    below: str = "uncertain"  # handling of a result that is out of range
    above: str = "uncertain"
    rule: CounterRule = CounterRule.RISING  # of `delta`
    may_fall: bool = False  # a negative `delta` is ordinary, so a partial one is no lower bound

    @property
    def aggregate(self) -> Function:
        """The implementation of `function`."""
        return function_for(self.function, self.rule)

    def counts_marked(self, quality: Quality) -> bool:
        """Return whether a value that is not good still counts. Its span is partial."""
        return quality == REPLACED and self.function in _LEVEL_FUNCTIONS

    def inner_value(self, value: Value, proven: Value) -> Value:
        """Return the value with which an inner result counts. An outage raises no peak or mean."""
        is_per_span = self.function in {"max", "percentile", "mean"}
        return proven if is_per_span and proven is not None else value

    def coerce(self, point: Point, value: Value, quality: Quality) -> ValueAndQuality:
        """Convert a result to the point's type and apply its range."""
        return TagExpression(point, ValueType.FLOAT, _IDENTITY, self.below, self.above).coerce(value, quality)


class WindowGroup(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """Tags of one device that share spans, defined by `every`, `over_ns` or `condition`."""

    layout: Layout
    sources: tuple[Layout, ...]
    tags: tuple[WindowTag, ...]  # by column of `layout`
    every: Every | None = None
    over_ns: int = 0
    condition: ValuePosition | None = None  # a span lasts while this value is true
    so_far: bool = False
    late_ns: int = 0  # how long a finished span can still be corrected
    description: str  # description, such as `every 15m`
    owner: str = ""  # the identity of the device
    place: str = ""  # of the device, for the origins in `keys`
    keys: tuple[StateKey, ...] = ()  # by column, with identities within the device; shared by a template

    @property
    def identity(self) -> str:
        """The identity of the device, by default its name."""
        return self.owner or self.layout.device

    def state_keys(self) -> Sequence[StateKey]:
        """Return what identifies the state of each column."""
        return [key.at_place(self.place) for key in self.shared_keys()]

    def state_key(self, column: int) -> StateKey:
        """Return what identifies the state of one column."""
        return self.shared_keys()[column].at_place(self.place)

    def shared_keys(self) -> Sequence[StateKey]:
        """Return the keys without the device's place, by default each tag's name and text."""
        return self.keys or [StateKey(point.tag, tag.text) for point, tag in self.named_tags()]

    def input_of(self, column: int) -> Point:
        """Return the point that a column aggregates."""
        tag = self.tags[column]
        return self.sources[tag.source].points[tag.column]

    def named_tags(self) -> Iterator[tuple[Point, WindowTag]]:
        """Return each point with its window tag, in column order."""
        return zip(self.layout.points, self.tags, strict=True)

    @property
    def is_of_spans(self) -> bool:
        """Whether each value is the result of a finished span."""
        return not (self.over_ns or self.so_far)

    @property
    def has_unscheduled_results(self) -> bool:
        """Whether the result of a finished span can appear at any time, because of `while` or `late`."""
        return self.is_of_spans and (self.condition is not None or self.late_ns > 0)

    @property
    def step_ns(self) -> int:
        """The step by which an `over` window advances."""
        return max(NS_PER_S, self.over_ns // STEPS_PER_WINDOW // NS_PER_S * NS_PER_S)

    @property
    def publish_interval_ns(self) -> int:
        """The approximate interval between results, or 0 if it is unknown."""
        if self.over_ns:
            return self.step_ns
        if self.every is None:
            return SO_FAR_NS if self.so_far else 0
        length_ns = self.every.nominal_s * NS_PER_S
        return min(SO_FAR_NS, length_ns) if self.so_far else length_ns


def _no_origin(_point: Point) -> str:
    return ""


class WindowPlan(msgspec.Struct, frozen=True, kw_only=True):
    """All window groups, each ordered after those on which it depends."""

    groups: tuple[WindowGroup, ...] = ()
    holds_ns: Mapping[Layout, int] = {}  # how long a source's value stays fresh; 0 means until the next value
    # sources whose values are results of whole spans, with the span length in seconds
    of_spans: Mapping[Layout, float] = {}
    grids: Mapping[Layout, SpanGrid] = {}  # of windows and calculated tags
    lagging: Mapping[Layout, Sequence[int]] = {}  # columns that are reported before their last inner span
    meter_sums: tuple[MeterSum, ...] = ()
    points: Sequence[VirtualPoint] = ()  # the calculated tags, in dependency order
    calculated: Collection[Layout] = ()  # layouts of calculated tags; they arrive before their inputs
    recorded: Mapping[Layout, Collection[int]] = {}  # source columns that the history records
    # polled columns that a function in `READING_FUNCTIONS` uses
    counted: Mapping[Layout, Collection[int]] = {}
    # columns for which the history records every reading
    recorded_each_scan: Mapping[Layout, Collection[int]] = {}
    origin: Callable[[Point], str] = _no_origin  # see `InputOrigins`
    identity: Callable[[str], str] = lambda name: name  # returns the identity of a device or point
    zone: tzinfo

    @property
    def backfills_counters(self) -> bool:
        """Whether a `delta` can be backfilled from the journal, which must then know when inputs changed."""
        return any(
            tag.function == "delta" and tag.column in self.recorded.get(group.sources[tag.source], ())
            for group in self.groups
            for tag in group.tags
        )
