"""What a meter consumed in a period, as the history calculates it."""

from __future__ import annotations

import enum
import math
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.core.meter_entries import DatedEntry
from gateway.core.point import Point

NEAR_NS: Final = 300_000_000_000  # a reading that is this close to a time counts as one of that time


class Doubt(enum.Enum):
    """The reason why a consumption is an estimate or unknown. The most important one is first."""

    NO_READINGS = "no readings"
    MISFIT = (
        "an entry does not fit the recorded readings, because the meter would have run backwards or jumped"
    )
    OTHER_UNIT = "readings were recorded without a unit, or with one that cannot be converted"
    REDEFINED = "the meter was replaced, or the tag's address or scaling changed"
    JUMP = "the reading was reset or jumped"
    TOO_FAST = "the reading rose much faster than usual, as after a leak or with another meter"
    MOVED = "the link's address changed, and the readings continue as if from the same meter"
    STUCK = "the reading has stood still since it dropped or jumped"
    INPUT = "an input of the calculation was reset, jumped or changed"
    UNCHECKED = "an input of the calculation has no recorded readings, so its reset would not show"
    MISSED = "the calculated total lacks the time of an outage or a restart"
    FROZEN = "the reading stood still, but the meter had counted further when it was replaced"
    CLOCK = "the clock was set back"
    UNSYNCHRONISED = "the gateway's clock was not synchronised"
    LEFT_OUT = "some days are left out"
    ENTERED = "a replacement has not been checked against the readings: enter it again"
    BOTH_ENDS = "no reading at the start or the end"
    START = "no reading at the start"
    END = "no reading at the end"
    HOURS = "only hourly readings are kept, and the period does not start or end on a full hour of UTC"


_IMPLIED: Final = {  # a reason makes these others redundant
    Doubt.REDEFINED: (Doubt.JUMP,),
    Doubt.JUMP: (Doubt.STUCK,),
    Doubt.BOTH_ENDS: (Doubt.START, Doubt.END),
}
_EDGES: Final = frozenset({Doubt.BOTH_ENDS, Doubt.START, Doubt.END, Doubt.HOURS})


class MeterReading(NamedTuple):
    """A meter's reading, and a time at which it showed that reading."""

    time_ns: int
    value: float


class Consumption(msgspec.Struct, frozen=True, gc=False):
    """The consumption of one meter in [start_ns, end_ns), in the unit of its tag.

    Consecutive periods add up, because they share the reading at their boundary. If that is unknown, `delta`
    uses the last one before it, and a bill the nearest one.
    """

    start_ns: int
    end_ns: int
    amount: float | None = None  # None if it is unknown
    first: MeterReading | None = None  # both readings are None if the amount is
    last: MeterReading | None = None
    doubt: Doubt | None = Doubt.NO_READINGS  # None if the amount is exact
    further_doubts: tuple[Doubt, ...] = ()  # the less important ones
    entries: tuple[DatedEntry, ...] = ()  # those on which the amount rests
    parts: tuple[Consumption, ...] = ()  # the period split at the entries about tenants, if it has any

    @property
    def doubts(self) -> tuple[Doubt, ...]:
        """All reasons why the amount is not exact, the main one first."""
        return () if self.doubt is None else tuple(dict.fromkeys((self.doubt, *self.further_doubts)))

    @property
    def inner_doubts(self) -> set[Doubt]:
        """The reasons other than a missing reading at the start or end."""
        return {*self.doubts} - _EDGES


def ranked(doubts: Collection[Doubt]) -> tuple[Doubt | None, tuple[Doubt, ...]]:
    """Return the main reason, and the others that it does not imply."""
    if not doubts:
        return None, ()
    listed = {*doubts}
    if {Doubt.START, Doubt.END} <= listed:
        listed.add(Doubt.BOTH_ENDS)
    listed -= {other for doubt in listed for other in _IMPLIED.get(doubt, ())}
    main, *others = (doubt for doubt in Doubt if doubt in listed)
    return main, tuple(others)


def edge_doubts(periods: Sequence[Consumption], first: MeterReading, last: MeterReading) -> set[Doubt]:
    """Return the reasons for readings that are not from the start and the end of consecutive periods."""
    edges = (
        (periods[0], first.time_ns != periods[0].start_ns, Doubt.START),
        (periods[-1], last.time_ns != periods[-1].end_ns, Doubt.END),
    )
    return {Doubt.HOURS if Doubt.HOURS in edge.doubts else doubt for edge, is_off, doubt in edges if is_off}


def joined(periods: Sequence[Consumption]) -> Consumption:
    """Return the consumption of consecutive periods as one."""
    if len(periods) == 1:
        return periods[0]
    start_ns, end_ns = periods[0].start_ns, periods[-1].end_ns
    entries = tuple(dict.fromkeys([entry for period in periods for entry in period.entries]))
    known = [period for period in periods if period.amount is not None]
    doubts = {doubt for period in periods for doubt in period.inner_doubts} - {Doubt.NO_READINGS}
    if not known or (first := known[0].first) is None or (last := known[-1].last) is None:
        return Consumption(
            start_ns, end_ns, None, None, None, *ranked(doubts or [Doubt.NO_READINGS]), entries
        )
    amount = math.fsum([period.amount or 0 for period in known])
    for edge, doubt in ((periods[0], Doubt.START), (periods[-1], Doubt.END)):
        if edge.amount is None or {doubt, Doubt.BOTH_ENDS, Doubt.HOURS} & {*edge.doubts}:
            doubts |= edge_doubts(periods, first, last) & {doubt, Doubt.HOURS}
    return Consumption(start_ns, end_ns, amount, first, last, *ranked(doubts), entries)


class MeterPeriods(msgspec.Struct, frozen=True):
    """The consumption of one series of a tag in each period of a query."""

    point: Point
    periods: list[Consumption]


class MeterInputs(NamedTuple):
    """The tags from which a meter is calculated."""

    counters: tuple[tuple[str, float], ...] = ()  # each with its constant factor
    factors: tuple[str, ...] = ()  # a change of one of these applies to a counter's whole reading

    def renamed(self, new_name: Callable[[str], str]) -> MeterInputs:
        """Return the same inputs under other names."""
        counters = tuple([(new_name(name), weight) for name, weight in self.counters])
        return MeterInputs(counters, tuple(map(new_name, self.factors)))


class Billing(NamedTuple):
    """The configured properties of the meters in a query for bills."""

    intervals_ns: Mapping[str, int]  # between two readings, of the meters that are not read continuously
    sums: Collection[str]  # the meters that are plain sums of their inputs


class MeterFacts(msgspec.Struct, frozen=True):
    """What the configuration says about a meter. It is stored, so that it outlasts the meter's removal."""

    medium: str = ""
    direction: str = ""
    description: str = ""
    is_part: bool = False  # it has `overlaps`
    sources: tuple[str, ...] = ()  # the tags from which it is calculated
    overlaps: tuple[str, ...] = ()  # the totals that include it or one of its sources
    tenant: str | None = None  # the device's description, which starts `description`; None up to 0.5.0
    inputs: MeterInputs | None = None  # of a calculated meter, by identity; None up to 0.6.0
    flat: str = ""  # the identity of the device that is its flat, or else the flat's name; empty up to 0.6.0


class RemovedMeter(NamedTuple):
    """A meter that only the history still has."""

    point: Point
    facts: MeterFacts
    removed_ns: int
