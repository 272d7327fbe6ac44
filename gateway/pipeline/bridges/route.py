"""Where a bridge leads, and what becomes of a value and its quality on the way."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import msgspec

from gateway.core.point import INNER, NUMBER_TYPES, Layout, Point, Value, ValueType
from gateway.core.quality import BAD, GOOD, LEVEL_MASK, Quality, of_value
from gateway.pipeline.flow.hub import Stream


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """From one point to one tag. The types fit: the configuration was checked."""

    source: Point
    target: Point
    takes_uncertain: bool = False
    substitute: Value = None  # what a value that is not taken is written as; None: nothing is written
    shows_quality: bool = (
        False  # the target gets the quality: 0 good, 1 uncertain, 2 bad; or whether it is good
    )
    within_ns: int | None = None  # how long a value may wait for its target
    has_feedback: bool = False  # the source may react to what is written

    @property
    def may_circle(self) -> bool:
        """Whether a value that comes back would be a fault, and could be told from one that does not."""
        return not (self.has_feedback or self.shows_quality) and self.target.type in NUMBER_TYPES

    @property
    def source_name(self) -> str:
        """For people: of a calculated one, what it is made from, and how."""
        return self.source.name.removeprefix(INNER)

    def wanted(self, value: Value, quality: Quality) -> Value:
        """What is to be written; None for nothing."""
        level = of_value(quality) & LEVEL_MASK  # a bridge carries no time
        if self.shows_quality:
            return level == GOOD if self.target.type is ValueType.BOOL else level >> 16
        if value is None or level & BAD or (level != GOOD and not self.takes_uncertain):
            return self.substitute
        return float(value) if self.target.type is ValueType.FLOAT and isinstance(value, int) else value


class InverseMapping(msgspec.Struct, frozen=True):
    """From a point that is calculated for a server to the tag behind it."""

    device: str
    tag: str
    convert: Callable[[Value], Value]  # may raise ArithmeticError or ValueError


class Bridge(msgspec.Struct, frozen=True):
    """One line of the configuration: a stream of reports, and where the points of each layout go."""

    name: str
    routes: Mapping[Layout, Mapping[int, Sequence[Route]]]  # by column


class BridgePlan(msgspec.Struct):
    """All bridges of a configuration, worked out."""

    streams: tuple[Stream, ...] = ()  # one for each bridge to devices
    bridges: tuple[Bridge, ...] = ()
    inverses: dict[tuple[str, str], InverseMapping] = {}  # of what servers show calculated, by device and tag
