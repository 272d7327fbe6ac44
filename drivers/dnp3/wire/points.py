"""Conversion of point values to a requested variation.

Values that do not fit are flagged, never silently truncated.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from types import MappingProxyType
from typing import Any, Final

from drivers.dnp3.wire.layouts import BITS, LAYOUTS
from drivers.dnp3.wire.objects import Objects, range_objects
from drivers.dnp3.wire.terms import DOUBLE_SHIFT, Flag
from gateway.core.errors import LocalProtocolError

ANALOG_COMMAND_EVENT: Final = 43
_DOUBLE: Final = 6  # its double-precision variation
_TIMED_DOUBLE: Final = 8  # its double-precision variation with time
_COUNTERS: Final = frozenset({20, 21, 22, 23})
_FLOAT_MAX: Final = 3.4028234663852886e38
_DOUBLE_MAX: Final = 1.7976931348623157e308
_RANGES: Final = MappingProxyType(
    {
        "h": (-(1 << 15), (1 << 15) - 1),
        "i": (-(1 << 31), (1 << 31) - 1),
        "f": (-_FLOAT_MAX, _FLOAT_MAX),
        "d": (-_DOUBLE_MAX, _DOUBLE_MAX),
    }
)
_INTEGER_CODES: Final = frozenset("hi")
_MASKS: Final = MappingProxyType({"H": 0xFFFF, "I": 0xFFFF_FFFF})  # for counters
# Variation with flags that replaces a requested one without flags if a point is not simply online or its
# value does not fit.
WITH_FLAGS: Final = MappingProxyType(
    {
        (1, 1): 2, (3, 1): 2, (10, 1): 2, (20, 5): 1, (20, 6): 2, (20, 7): 3, (20, 8): 4, (21, 9): 1,
        (21, 10): 2,
        (21, 11): 3, (21, 12): 4, (30, 3): 1, (30, 4): 2, (31, 5): 1, (31, 6): 2,
    }
)  # fmt: skip
# bits of the flags octet that hold the point's state
_STATES: Final = MappingProxyType({1: 0x80, 3: 0xC0, 10: 0x80})


def static_objects(
    group: int,
    variation: int,
    start: int,
    flags: Sequence[int],
    values: Sequence[Any] = (),
    times_ms: Sequence[int] = (),
) -> Objects:
    """Return consecutive points from index `start` in this variation, or in one with flags if they are
    needed.

    `flags`: the flags of each point, which include the state of binary and double-bit points. `values`: the
    values of other points; octets for group 110, whose variation is their length. Raises LocalProtocolError
    for an unknown variation.
    """
    promoted = WITH_FLAGS.get((group, variation))
    if promoted is not None:
        flagged = columns(group, promoted, flags, values, times_ms)
        nominal = ~_STATES.get(group, 0) & 0xFF
        if any(point_flags & nominal != Flag.ONLINE for point_flags in flagged[0]):
            return range_objects(group, promoted, start, *flagged)
    return range_objects(group, variation, start, *columns(group, variation, flags, values, times_ms))


def variation_for_value(variation: int, value: float) -> int:
    """Return this variation of group 43 if it can hold the value, otherwise a double-precision one.

    The group has no flag for a value that does not fit.
    """
    layout = LAYOUTS[ANALOG_COMMAND_EVENT, variation]
    code = layout.format[layout.fields.index("value")]
    low, high = _RANGES[code]
    if code == "d" or (low <= value <= high and (code == "f" or value == round(value))):
        return variation
    return _TIMED_DOUBLE if "time" in layout.fields else _DOUBLE


def columns(
    group: int, variation: int, flags: Sequence[int], values: Sequence[Any], times_ms: Sequence[int]
) -> list[Sequence[Any]]:
    """Return the columns of this variation.

    An out-of-range value is clamped and flagged OVER_RANGE. NaN is sent as 0 and offline. Counters wrap
    around to 0, as they do in a device. Raises LocalProtocolError for a variation without columns.
    """
    width = BITS.get((group, variation))
    if width is not None:
        return [[point_flags >> (7 if width == 1 else DOUBLE_SHIFT) for point_flags in flags]]
    if group in (110, 111):
        return [values]
    layout = LAYOUTS.get((group, variation))
    if layout is None:
        raise LocalProtocolError(f"g{group}v{variation}: unknown point variation")
    by_field = {"flags": flags, "time": times_ms, "status": flags}
    if "value" in layout.fields:
        position = layout.fields.index("value")
        code = layout.format[position + (2 if -1 < layout.time_at < position else 0)]
        by_field["value"], by_field["flags"] = _fit(group, code, values, flags)
    return [by_field[name] for name in layout.fields]


def _fit(
    group: int, code: str, values: Sequence[Any], flags: Sequence[int]
) -> tuple[list[Any], Sequence[int]]:
    if group in _COUNTERS:
        mask = _MASKS[code]
        return [round(value) & mask for value in values], flags
    low, high = _RANGES[code]
    is_integer = code in _INTEGER_CODES
    if values and low <= min(values) and max(values) <= high and not math.isnan(sum(values)):
        return list(map(round, values) if is_integer else values), flags
    fitted: list[Any] = []
    marked = list(flags)
    for number, value in enumerate(values):
        if low <= value <= high:
            fitted.append(round(value) if is_integer else value)
        elif math.isnan(value):
            fitted.append(0)
            marked[number] &= ~Flag.ONLINE
        else:
            fitted.append(high if value > 0 else low)
            marked[number] |= Flag.OVER_RANGE
    return fitted, marked
