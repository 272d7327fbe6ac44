"""Conversion between gateway quality and the quality descriptors QDS, SIQ, DIQ, QDP and counter flags.

Flags that have no equivalent in gateway quality (EI of protection events, CA and CY of counters) are stored
with the value as native bits and restored from there, so a value that passes through the gateway keeps them.
"""

from __future__ import annotations

from typing import Final

from drivers.iec104.wire.elements import CounterFlag
from drivers.iec104.wire.elements import Quality as Flag
from gateway.core import quality as q
from gateway.core.quality import Quality

POINT_FLAGS: Final = int(Flag.IV | Flag.NT | Flag.SB | Flag.BL)  # SIQ and DIQ
VALUE_FLAGS: Final = int(POINT_FLAGS | Flag.OV)  # QDS
PROTECTION_FLAGS: Final = int(POINT_FLAGS | Flag.EI)  # SEP and QDP
COUNTER_FLAGS: Final = int(CounterFlag.IV | CounterFlag.CA | CounterFlag.CY)  # BCR

_MEANINGS: Final = (
    (Flag.IV, q.BAD | q.INVALID),
    (Flag.NT, q.UNCERTAIN | q.STALE),  # not topical: not updated in time, or unavailable
    (Flag.SB, q.UNCERTAIN | q.SUBSTITUTED),
    (Flag.BL, q.UNCERTAIN | q.BLOCKED),
    (Flag.OV, q.UNCERTAIN | q.OVERFLOW),
)
_NOT_TOPICAL: Final = q.STALE | q.COMM_LOST | q.NOT_YET_READ


def _quality(octet: int) -> Quality:
    quality = q.GOOD
    for flag, meaning in _MEANINGS:
        if octet & flag:
            quality = q.worst(quality, meaning)
    return quality


QUALITIES: Final = tuple([_quality(octet & VALUE_FLAGS) for octet in range(256)])
"""Gateway quality, indexed by a descriptor octet with its non-quality bits masked off."""
COUNTER_QUALITIES: Final = tuple(
    [q.BAD | q.INVALID if octet & CounterFlag.IV else q.GOOD for octet in range(256)]
)
"""Gateway quality, indexed by the last octet of a binary counter reading."""


def descriptor(quality: Quality, *, allowed: int = VALUE_FLAGS, own: int = 0) -> int:
    """Return the descriptor flags for `quality`, limited to the `allowed` flags of the type.

    `own` is the native IEC 60870-5 descriptor of the value, which supplies EI. Any quality other than good
    sets a flag: IV if it is bad, or NT if the type has no flag for the reason.
    """
    if not quality and not own:
        return 0
    quality = q.of_value(quality)  # the timestamp has its own flag
    flags = own & Flag.EI
    if q.is_bad(quality):
        flags |= Flag.IV
    if quality & _NOT_TOPICAL:
        flags |= Flag.NT
    if quality & q.SUBSTITUTED:
        flags |= Flag.SB
    if quality & q.BLOCKED:
        flags |= Flag.BL
    if quality & (q.OVERFLOW | q.OUT_OF_RANGE):
        flags |= Flag.OV
    flags &= allowed
    if not q.is_good(quality) and not flags & VALUE_FLAGS:
        flags |= Flag.NT
    return int(flags)


def counter_flags(quality: Quality, *, own: int = 0) -> int:
    """Return the IV, CA and CY flags of a counter reading.

    Any quality other than good sets IV, the only quality flag of a counter.

    `own` holds the native IEC 60870-5 flags of the value.
    """
    adjusted = own & (CounterFlag.CA | CounterFlag.CY)
    return int(adjusted if q.is_good(q.of_value(quality)) else adjusted | CounterFlag.IV)
