"""The gateway's points as points of an outstation: which there are, and what they look like."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

import msgspec

from drivers.dnp3.exposed import OCTETS_MAX
from drivers.dnp3.place import Family
from drivers.dnp3.quality import Flags, flags_of
from drivers.dnp3.wire.terms import DOUBLE_SHIFT, STATE, DoubleBit, Flag
from gateway.core import quality as q
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import Quality
from gateway.pipeline.flow.resettable_counters import BEGAN_ANEW

_all_flags: Final = lru_cache(maxsize=4096)(flags_of)  # a plant has few qualities, and many values
_ONLINE: Final = int(Flag.ONLINE)
_DOES_NOT_FIT: Final = q.BAD | q.OVERFLOW
_STATES: Final = frozenset(DoubleBit)


class ServedPoint(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """One point as one point of the outstation."""

    point: Point
    layout: Layout
    column: int
    family: Family
    index: int
    variation: int  # of its value, where none is asked for; 0 for octet strings
    event_variation: int
    event_class: int = 0  # 0: no events
    deadband: float = 0.0
    only_last: bool = False
    scale: float = 1.0  # what one on the wire is worth in the point's unit
    has_native: bool = False  # its native flags are those of DNP3, of the same kind
    is_tally: bool = False  # it counts from its last clear on
    is_writable: bool = False
    needs_select: bool = False
    takes_pulse: bool = False

    def said(self, value: Value, quality: Quality, native: int | None) -> tuple[int, Any]:
        """Flags with the state, and the value where it is not in them.

        What its kind cannot say is no value: not ONLINE, and never another number.
        """
        if not self.family.static:
            return self._commanded(value, native or 0)
        kind = self.family.flags
        own = native if self.has_native else None
        if kind is Flags.NONE:
            return known_flags(quality, kind, own), _octets(value)
        if kind is Flags.BINARY or kind is Flags.OUTPUT:
            return known_flags(quality, kind, own) | (STATE if value else 0), 0
        if kind is Flags.DOUBLE:
            state = DoubleBit.ON if value is True else DoubleBit.OFF if value is False else value
            if state not in _STATES:
                quality = q.worst(quality, _DOES_NOT_FIT) if q.is_good(quality) else quality
                state = DoubleBit.INDETERMINATE
            return known_flags(quality, kind, own) | int(state) << DOUBLE_SHIFT, 0
        number = self._scaled(value)
        if kind is Flags.COUNTER and number < 0:  # on the wire it would be some four thousand million
            return known_flags(_DOES_NOT_FIT, kind, None), 0
        flags = known_flags(quality, kind, own)
        if self.is_tally and native == BEGAN_ANEW:
            flags |= Flag.DISCONTINUITY
        return flags, number

    def _commanded(self, value: Value, status: int) -> tuple[int, Any]:
        """What became of a command stands in the place of flags."""
        if self.family.value_type is ValueType.BOOL:
            return status | (STATE if value else 0), 0
        return status, self._scaled(value)

    def _scaled(self, value: Value) -> int | float:
        number = value if isinstance(value, int | float) else 0
        return number if self.scale == 1.0 else number / self.scale


def _octets(value: Value) -> bytes:
    """Of a string: cut where it is longer than an object can be; there is no empty one."""
    if isinstance(value, str):
        return value.encode()[:OCTETS_MAX].decode(errors="ignore").encode() or b"\0"  # no half character
    return value[:OCTETS_MAX] if isinstance(value, bytes) and value else b"\0"


def known_flags(quality: Quality, kind: Flags, own: int | None) -> int:
    """As `flags_of`, quickly."""
    return _all_flags(quality, kind, own) if quality or own is not None else _ONLINE
