"""Bridge routes, and how they convert a value and its quality for the target."""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec

from gateway.core.changes.write_meaning import WriteMeaning
from gateway.core.point import INTERNAL_PREFIX, NUMBER_TYPES, Layout, Point, Value, ValueType
from gateway.core.quality import LEVEL_MASK, REPLACED, Quality, of_value
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON, PointKind
from gateway.pipeline.flow.streams.stream import Stream

TARGET_STREAM: Final = "bridge targets"
# Values of a `quality` tag; 1 is uncertain.
GOOD_CODE: Final = 0
BAD_CODE: Final = 2


class TargetKind(enum.Enum):
    """The effect of a write on a target, which decides how values are queued and repeated."""

    SET_POINT = enum.auto()  # only the newest value counts
    SWITCH = enum.auto()  # each edge counts
    DOUBLE = enum.auto()  # a double command or a pair of coils: it has a state, but each write operates it
    IMPULSE = enum.auto()  # a pulse or a step: no reading shows the written value

    @property
    def is_repeatable(self) -> bool:
        """Whether writing a value twice has the same effect as writing it once."""
        return self is TargetKind.SET_POINT or self is TargetKind.SWITCH


class Restore(enum.Enum):
    """The values of a bridge's `restore` key."""

    NEVER = "never"
    SET_POINTS = "set-points"
    ON_RETURN = "on-return"
    ALWAYS = "always"


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """A route from a source point to a target tag. Validation has ensured that the types are compatible."""

    source: Point
    target: Point
    meaning: WriteMeaning | None = None  # of the target; a reload that changes it replaces the route
    kind: TargetKind = TargetKind.SET_POINT
    command_kind: PointKind = PointKind.MEASUREMENT  # the meaning of the values that the target accepts
    conversion: Conversion | None = None
    problem: str = ""  # why nothing is written: there is no right conversion, or the target is disabled
    takes_uncertain: bool = False
    may_be_replaced: bool = False  # the source is in `VirtualPlan.replacing`
    substitute: Value = None  # written in place of an unusable value; None writes nothing
    quality: Route | None = None  # the route to the `quality` tag
    within_ns: int | None = None  # maximum time for which a value may be queued
    has_feedback: bool = False  # the source may react to what is written
    repeats: bool = False  # unchanged values are written too, for `heartbeat` or `on: scan`
    has_true_events: bool = True  # false if the source also sends its state as an event when it connects
    has_buffered_inputs: bool = False  # the source is calculated from a tag that has true events
    sends_backlog_first: bool = False  # as in `Tag`, for the source or a tag from which it is calculated
    takes_equal_events: bool = True  # an event that repeats the previous value is written
    pauses: frozenset[Quality] = frozenset()  # such an event is also written if it ends one of these
    is_trigger: bool = False  # as in `PointTraits`
    is_call: bool = False  # the target is a method or a job, whose reading does not show whether it ran
    restore: Restore = Restore.SET_POINTS

    @property
    def needs_loop_detection(self) -> bool:
        """Whether loop detection applies: the route writes numbers, and feedback is not expected."""
        return not self.has_feedback and self.target.type in NUMBER_TYPES

    @property
    def is_restored_on_return(self) -> bool:
        """Whether the value is written again if the target lacks it after an outage."""
        if self.restore is Restore.SET_POINTS:
            return self.kind is TargetKind.SET_POINT
        return self.kind.is_repeatable and self.restore is not Restore.NEVER

    @property
    def source_name(self) -> str:
        """The display name of the source. For a calculated source it shows the input and the expression."""
        return self.source.name.removeprefix(INTERNAL_PREFIX)

    @property
    def issuer(self) -> str:
        """The issuer of this route's commands."""
        return f"bridge:{self.source_name}"

    def convert(self, value: Value, quality: Quality) -> tuple[Value, int]:
        """Return the value for the target, or None to write nothing, and the code of its quality."""
        if self.problem:
            return None, BAD_CODE
        code = (of_value(quality) & LEVEL_MASK) >> 16  # a bridge carries no timestamps, so no time quality
        if self.may_be_replaced and quality & REPLACED == REPLACED and self.takes_uncertain:
            code = BAD_CODE  # an expression's replacement is never written
        if value is None or not self.accepts(code):
            return self.substitute, code
        if self.conversion is not None:
            # A double point without a state gets no substitute, which would switch during each movement.
            value, _quality = self.conversion.to_wire(value, quality)
            is_double = self.command_kind is PointKind.DOUBLE
            if value is None or (is_double and value not in {DOUBLE_OFF, DOUBLE_ON}):
                return None, BAD_CODE
        return float(value) if self.target.type is ValueType.FLOAT and isinstance(value, int) else value, code

    def accepts(self, code: int) -> bool:
        """Return whether a value with this quality code is written, rather than the substitute."""
        return code == GOOD_CODE or (code < BAD_CODE and self.takes_uncertain)

    def corrects_first_state(self, code: int) -> bool:
        """Return whether a double command is sent if the target differs from the source's first state."""
        return self.restore in {Restore.ON_RETURN, Restore.ALWAYS} or not self.accepts(code)

    def is_at_rest(self, value: Value) -> bool:
        """Return whether `value` is the 0 or false between two steps or triggers, which is not written."""
        return (self.is_trigger or self.command_kind is PointKind.STEP) and value == 0

    def quality_value(self, code: int) -> Value:
        """Return the value that shows a quality in this route's target. A bool is true for good."""
        return code == GOOD_CODE if self.target.type is ValueType.BOOL else code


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
    targets: Stream | None = None  # the readings of all targets
