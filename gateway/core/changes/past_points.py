"""The presentation of recorded values after their tag was renamed, redefined or removed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol, TypeAlias

from gateway.core.consumption import MeterInputs
from gateway.core.point import NUMBER_TYPES, Layout, Point, Value, ValueType
from gateway.core.samples import Sample

RunMoment: TypeAlias = tuple[int, int]
"""An epoch of the journal and a monotonic time. Their order does not depend on the wall clock."""
NO_MOMENT: Final[RunMoment] = (0, 0)


class Conversion(NamedTuple):
    """A change of unit. It divides only once, so that 122 °F is exactly 50 °C."""

    factor: int
    offset: int
    divisor: int

    def of_number(self, number: float) -> float:
        """Return a number in the new unit."""
        return (number * self.factor + self.offset) / self.divisor

    def of_value(self, value: Value) -> Value:
        """Return a value in the new unit, or unchanged if it is not a number."""
        return self.of_number(value) if isinstance(value, int | float) else value


class PastPoint(Point, frozen=True, kw_only=True):
    """A recorded point that differs from the configured one. It has its tag's current name."""

    conversion: Conversion | None = None  # from the stored values to `unit`
    is_superseded: bool = False  # its values cannot be converted to the tag's current type and unit
    removals_ns: tuple[int, ...] = ()  # each time at which the tag left the configuration, ascending
    redefinitions_ns: tuple[int, ...] = ()  # each time at which its address, scaling or calculation changed
    moments: tuple[RunMoment, ...] = ()  # of each of them, or `NO_MOMENT`
    moves_ns: tuple[int, ...] = ()  # those of them at which only its link's address changed
    rescalings_ns: tuple[int, ...] = ()  # those at which its scaling or calculation is known to have changed


class PastNames(Protocol):
    """Relates stored layouts to the current configuration."""

    def devices(self, stored: str) -> Iterable[str]:
        """Return the devices under which the tags of a stored device name or identity can appear."""
        ...

    def name(self, layout: Layout, point: Point) -> tuple[str, str]:
        """Return the device and tag under which one of a layout's `declared_points` appears."""
        ...

    def point(self, layout: Layout, point: Point) -> Point:
        """Return one of a layout's `points` as it appears in results."""
        ...

    def meter_inputs(self, name: str) -> MeterInputs:
        """Return the inputs of a tag that is calculated from several counters, or with a variable factor."""
        ...

    def former_inputs(self, name: str) -> list[tuple[int, MeterInputs]]:
        """Return a meter's earlier inputs, oldest first, each after the time until which it had them."""
        ...


def is_superseded(point: Point) -> bool:
    """Return whether recorded values have a type or unit that cannot be converted to their tag's."""
    return isinstance(point, PastPoint) and point.is_superseded


def is_redefined(point: Point, one_ns: int, other_ns: int) -> bool:
    """Return whether a tag's input changed between two times, which may be in either order."""
    return isinstance(point, PastPoint) and any(
        (one_ns < at_ns) != (other_ns < at_ns) for at_ns in point.redefinitions_ns
    )


def changes_between(one: Sample, other: Sample) -> set[int]:
    """Return the `redefinitions_ns` between two samples of a tag, also if the clock was wrong at the time."""
    point = other.point
    if not isinstance(point, PastPoint):
        return set()
    first, second = (one.key[0], one.monotonic_ns), (other.key[0], other.monotonic_ns)
    return {
        at_ns
        for at_ns, moment in zip(point.redefinitions_ns, point.moments, strict=True)
        if (
            (first < moment) != (second < moment)
            if moment[0] and one.monotonic_ns and other.monotonic_ns
            else (one.received_ns < at_ns) != (other.received_ns < at_ns)
        )
    }


def is_redefined_during(point: Point, first: RunMoment, last: RunMoment) -> bool:
    """Return whether a tag's input is known to have changed from one moment to another."""
    return isinstance(point, PastPoint) and any(first <= moment <= last for moment in point.moments)


def is_only_moved(one: Sample, other: Sample) -> bool:
    """Return whether all changes of a tag's input between two samples were of its link's address."""
    return isinstance(other.point, PastPoint) and changes_between(one, other) <= set(other.point.moves_ns)


def is_rescaled(one: Sample, other: Sample) -> bool:
    """Return whether a tag's scaling or calculation changed between two samples."""
    point = other.point
    return isinstance(point, PastPoint) and not changes_between(one, other).isdisjoint(point.rescalings_ns)


def removals_of(point: Point) -> tuple[int, ...]:
    """Return the times at which a point's value ended because its tag was removed."""
    return point.removals_ns if isinstance(point, PastPoint) else ()


def series_of(point: Point) -> tuple[str, str]:
    """Return a key that is equal for those definitions of a tag whose values can be aggregated together."""
    return point.unit, (ValueType.FLOAT if point.type in NUMBER_TYPES else point.type).value
