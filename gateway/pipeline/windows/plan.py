"""Tags over time of a site, as the engine gets them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import tzinfo
from typing import Final, NamedTuple

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import Quality
from gateway.core.time_spans import Every
from gateway.pipeline.flow.expressions import Made, TagExpression
from gateway.pipeline.translate.expression import Kind, compile_expression
from gateway.pipeline.windows.stored_arguments import Derived

_ITSELF: Final = compile_expression("value", value=Kind.FLOAT)
OF_READINGS: Final = ("count", "first")  # functions for which a reading without a change matters
SLIDES: Final = 60  # of `over`: how often it is said anew while it passes
SO_FAR_NS: Final = 10 * NS_PER_S  # how often an unfinished span is told


class ValuePosition(NamedTuple):
    """Where a value is."""

    layout: Layout
    column: int


class WindowTag(msgspec.Struct, frozen=True, kw_only=True):
    """What one of these tags says: the same object for all devices of a template."""

    function: str
    argument: float = 0.0  # of `percentile`, `until` and `stuck`
    source: int  # which one of the group's
    column: int  # there
    inside: str  # what stands in the function
    text: str  # by which it is the same as before
    below: str = "uncertain"  # what it is out of its range
    above: str = "uncertain"

    def fitted(self, point: Point, made: Value, quality: Quality) -> Made:
        """A result as the point shows it."""
        return TagExpression(point, ValueType.FLOAT, _ITSELF, self.below, self.above).fitted(made, quality)


class WindowGroup(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """Tags of a device with the same spans: by `every`, `over_ns` or `condition`."""

    layout: Layout
    sources: tuple[Layout, ...]
    tags: tuple[WindowTag, ...]  # by column of `layout`
    every: Every | None = None
    over_ns: int = 0
    condition: ValuePosition | None = None  # a span is as long as it is true
    so_far: bool = False
    late_ns: int = 0  # for so long a finished span is told again
    said: str  # `every 15m`

    def named_tags(self) -> Iterator[tuple[Point, WindowTag]]:
        """By column."""
        return zip(self.layout.points, self.tags, strict=True)

    @property
    def is_of_spans(self) -> bool:
        """Whether each value is that of a finished span."""
        return not (self.over_ns or self.so_far)

    @property
    def step_ns(self) -> int:
        """Of `over`: how far it moves at once."""
        return max(NS_PER_S, self.over_ns // SLIDES // NS_PER_S * NS_PER_S)

    @property
    def told_every_ns(self) -> int:
        """About how often there is a new value; 0 where nobody knows."""
        if self.over_ns:
            return self.step_ns
        if self.every is None:
            return SO_FAR_NS if self.so_far else 0
        length_ns = self.every.about_s * NS_PER_S
        return min(SO_FAR_NS, length_ns) if self.so_far else length_ns


def _no_definition(_point: Point) -> None:
    return None


class WindowPlan(msgspec.Struct, frozen=True, kw_only=True):
    """All of them, each behind those that it is made of."""

    groups: tuple[WindowGroup, ...] = ()
    holds_ns: Mapping[Layout, int] = {}  # how long a value of a source is fresh; 0: until the next one
    of_spans: Mapping[Layout, float] = {}  # sources whose values are each of a whole span, of so many seconds
    recorded: Mapping[Layout, Collection[int]] = {}  # columns of sources that the history has
    counted: Mapping[Layout, Collection[int]] = {}  # polled columns under a function of `OF_READINGS`
    recorded_each_scan: Mapping[Layout, Collection[int]] = {}  # those of which it has every reading
    derived: Mapping[Layout, Sequence[Derived]] = {}  # calculated sources, by the layout of their input
    definition: Callable[[Point], object] = _no_definition  # the configuration that determines its value
    zone: tzinfo
