"""Describes how a gateway point is served as an outstation point, and converts its values."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

import msgspec

from drivers.dnp3.exposed import OCTETS_MAX
from drivers.dnp3.point_address import Family
from drivers.dnp3.quality import Flags, quality_to_flags
from drivers.dnp3.wire.terms import DOUBLE_SHIFT, STATE, DoubleBit, Flag
from gateway.core import quality as q
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import Quality
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointKind
from gateway.kit.polled_totals import PolledTotal
from gateway.pipeline.flow.calculated.resettable_counters import COUNTER_RESTARTED

# a plant has many values but few distinct qualities
_all_flags: Final = lru_cache(maxsize=4096)(quality_to_flags)
_ONLINE: Final = int(Flag.ONLINE)
_DOES_NOT_FIT: Final = q.BAD | q.OVERFLOW


class ServedPoint(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """A gateway point served as one point of the outstation."""

    point: Point
    layout: Layout
    column: int
    family: Family
    index: int
    variation: int  # default static variation; 0 for octet strings
    event_variation: int
    event_class: int = 0  # 0: no events
    deadband: float = 0.0
    only_last: bool = False
    conversion: Conversion
    divisor: float | None = None  # derived: see `Conversion.divisor`
    has_native: bool = False  # its native flags are DNP3 flags of the same kind
    is_tally: bool = False  # a resettable counter that counts from its last clear
    is_writable: bool = False
    needs_select: bool = False
    takes_pulse: bool = False  # PULSE_ON writes true, because the device ends the pulse
    total: PolledTotal | None = None
    is_command_only: bool = False

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "divisor", self.conversion.divisor())

    @property
    def scale(self) -> float:
        """The value of one count on the wire, in the point's unit."""
        return self.conversion.wire.scale

    def to_wire(self, value: Value, quality: Quality, native: int | None) -> tuple[int, Any]:
        """Convert a value to (flags, value) for DNP3. For binary types, the state is in the flags.

        A value that the point type cannot represent is sent without ONLINE, never as a different number.
        """
        if not self.family.static:
            return self._convert_command_event(value, native or 0)
        kind = self.family.flags
        native_flags = native if self.has_native else None
        if kind is Flags.NONE:
            return cached_flags(quality, kind, native_flags), _octets(value)
        if self.divisor is None:
            converted, quality = self.conversion.to_wire(value, quality)
            if converted is None and value is not None:
                native_flags = None  # they describe a value that is not sent
            value = converted
        elif self.divisor != 1.0 and isinstance(value, int | float):
            value /= self.divisor
        if kind is Flags.BINARY or kind is Flags.OUTPUT:
            return cached_flags(quality, kind, native_flags) | (STATE if value else 0), 0
        if kind is Flags.DOUBLE:
            if not isinstance(value, int):
                quality = q.worst(quality, _DOES_NOT_FIT) if q.is_good(quality) else quality
                value = int(DoubleBit.INDETERMINATE)
            return cached_flags(quality, kind, native_flags) | value << DOUBLE_SHIFT, 0
        flags = cached_flags(quality, kind, native_flags)
        if self.is_tally and native == COUNTER_RESTARTED:
            flags |= Flag.DISCONTINUITY
        return flags, value if isinstance(value, int | float) else 0

    def _convert_command_event(self, value: Value, status: int) -> tuple[int, Any]:
        """Convert a command event, in which the control status takes the place of the flags."""
        is_binary = self.family.value_type is ValueType.BOOL
        if not is_binary or self.conversion.point.kind is PointKind.DOUBLE:
            value, _ = self.conversion.to_wire(value, q.GOOD)
        if is_binary:
            return status | (STATE if value else 0), 0
        return status, value if isinstance(value, int | float) else 0


def _octets(value: Value) -> bytes:
    """Encode a string value, truncated to the maximum object size. An empty one becomes a zero byte."""
    if isinstance(value, str):
        # do not split a character
        return value.encode()[:OCTETS_MAX].decode(errors="ignore").encode() or b"\0"
    return value[:OCTETS_MAX] if isinstance(value, bytes) and value else b"\0"


def cached_flags(quality: Quality, kind: Flags, native_flags: int | None) -> int:
    """Return the result of `quality_to_flags`, with a cache and a fast path for good values."""
    return _all_flags(quality, kind, native_flags) if quality or native_flags is not None else _ONLINE
