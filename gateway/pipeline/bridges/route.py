"""Bridge routes, and how they convert a value and its quality for the target."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import msgspec

from gateway.core.point import INTERNAL_PREFIX, NUMBER_TYPES, Layout, Point, Value, ValueType
from gateway.core.quality import BAD, GOOD, LEVEL_MASK, Quality, of_value
from gateway.pipeline.flow.hub import Stream


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """A route from a source point to a target tag. Validation has ensured that the types are compatible."""

    source: Point
    target: Point
    takes_uncertain: bool = False
    substitute: Value = None  # written in place of an unusable value; None writes nothing
    shows_quality: bool = (
        False  # write the quality instead: 0 good, 1 uncertain, 2 bad; for a bool, true if good
    )
    within_ns: int | None = None  # maximum time for which a value may be queued
    has_feedback: bool = False  # the source may react to what is written

    @property
    def needs_loop_detection(self) -> bool:
        """Whether loop detection applies: the route writes numbers, and feedback is not expected."""
        return not (self.has_feedback or self.shows_quality) and self.target.type in NUMBER_TYPES

    @property
    def source_name(self) -> str:
        """The display name of the source. For a calculated source it shows the input and the expression."""
        return self.source.name.removeprefix(INTERNAL_PREFIX)

    def target_value(self, value: Value, quality: Quality) -> Value:
        """Return the value to write to the target, or None to write nothing."""
        level = of_value(quality) & LEVEL_MASK  # time quality is ignored: a bridge carries no timestamps
        if self.shows_quality:
            return level == GOOD if self.target.type is ValueType.BOOL else level >> 16
        if value is None or level & BAD or (level != GOOD and not self.takes_uncertain):
            return self.substitute
        return float(value) if self.target.type is ValueType.FLOAT and isinstance(value, int) else value


class InverseMapping(msgspec.Struct, frozen=True):
    """Maps a server's calculated point back to the underlying tag."""

    device: str
    tag: str
    convert: Callable[[Value], Value]  # may raise ArithmeticError or ValueError


class Bridge(msgspec.Struct, frozen=True):
    """One configured bridge: the name of its report stream, and the routes for each layout."""

    name: str
    routes: Mapping[Layout, Mapping[int, Sequence[Route]]]  # by column


class BridgePlan(msgspec.Struct):
    """The compiled bridges of a configuration."""

    streams: tuple[Stream, ...] = ()  # one for each bridge to devices
    bridges: tuple[Bridge, ...] = ()
    inverses: dict[tuple[str, str], InverseMapping] = {}  # for servers' calculated points, by device and tag
