"""What a meter consumed in a period, as the history calculates it."""

from __future__ import annotations

import enum
from typing import NamedTuple

import msgspec

from gateway.core.point import Point


class Doubt(enum.Enum):
    """The reason why a consumption is an estimate or unknown. The most important one is first."""

    NO_READINGS = "no readings"
    OTHER_UNIT = "readings were recorded without a unit, or with one that cannot be converted"
    REDEFINED = "the meter was replaced, or the tag's address or scaling changed"
    JUMP = "the reading was reset or jumped"
    TOO_FAST = "the reading rose much faster than usual, as after a leak or with another meter"
    MOVED = "the link's address changed, and the readings continue as if from the same meter"
    STUCK = "the reading has stood still since it dropped or jumped"
    INPUT = "an input of the calculation was reset, jumped or changed"
    CLOCK = "the clock was set back"
    UNSYNCHRONISED = "the gateway's clock was not synchronised"
    BOTH_ENDS = "no reading at the start or the end"
    START = "no reading at the start"
    END = "no reading at the end"
    HOURS = "only hourly readings are kept, and the period does not start or end on a full hour of UTC"


class MeterReading(NamedTuple):
    """A meter's reading, and a time at which it showed that reading."""

    time_ns: int
    value: float


class Consumption(msgspec.Struct, frozen=True, gc=False):
    """The consumption of one meter in [start_ns, end_ns), in the unit of its tag.

    If the reading at a boundary is unknown, the last one before it is used. So consecutive periods add up,
    and what was consumed during an outage counts in the period in which the meter is read again.
    """

    start_ns: int
    end_ns: int
    amount: float | None = None  # None if it is unknown
    first: MeterReading | None = None  # both readings are None if the amount is
    last: MeterReading | None = None
    doubt: Doubt | None = Doubt.NO_READINGS  # None if the amount is exact
    further_doubts: tuple[Doubt, ...] = ()  # the less important ones

    @property
    def doubts(self) -> tuple[Doubt, ...]:
        """All reasons why the amount is not exact."""
        return () if self.doubt is None else tuple(dict.fromkeys((self.doubt, *self.further_doubts)))


class MeterPeriods(msgspec.Struct, frozen=True):
    """The consumption of one series of a tag in each period of a query."""

    point: Point
    periods: list[Consumption]


class MeterInputs(NamedTuple):
    """The tags from which a meter is calculated."""

    counters: tuple[tuple[str, float], ...] = ()  # each with its constant factor
    factors: tuple[str, ...] = ()  # a change of one of these applies to a counter's whole reading


class MeterFacts(msgspec.Struct, frozen=True):
    """What the configuration says about a meter. It is stored, so that it outlasts the meter's removal."""

    medium: str = ""
    direction: str = ""
    description: str = ""
    is_part: bool = False  # it has `overlaps`
    sources: tuple[str, ...] = ()  # the tags from which it is calculated
    overlaps: tuple[str, ...] = ()  # the totals that include it or one of its sources


class RemovedMeter(NamedTuple):
    """A meter that only the history still has."""

    point: Point
    facts: MeterFacts
    removed_ns: int
