"""Converts between DNP3 point flags and the gateway's quality.

A value keeps its original flags, without the state bits, as the batch's native flags. A value that passes
through to DNP3 unchanged therefore loses none of them. Information that only the flags carry, such as who
forced a value or a counter discontinuity, stays there.
"""

from __future__ import annotations

import enum
from types import MappingProxyType
from typing import Final

from drivers.dnp3.wire.terms import Flag, Status
from gateway.core import quality as q
from gateway.core.quality import Quality


class Flags(enum.Enum):
    """The layout of a flags octet. Bits 5 to 7 have a different meaning for each kind."""

    BINARY = "binary"  # bit 7 is the state
    DOUBLE = "double"  # bits 6 and 7 are the state
    OUTPUT = "output"  # bit 7 is the state; 5 and 6 are reserved
    COUNTER = "counter"
    ANALOG = "analog"
    NONE = "none"  # no flags: any value that is present is good


_COMMON: Final = Flag.ONLINE | Flag.RESTART | Flag.COMM_LOST | Flag.REMOTE_FORCED | Flag.LOCAL_FORCED
MASKS: Final = MappingProxyType(
    {
        Flags.BINARY: int(_COMMON | Flag.CHATTER_FILTER),
        Flags.DOUBLE: int(_COMMON | Flag.CHATTER_FILTER),
        Flags.OUTPUT: int(_COMMON),
        Flags.COUNTER: int(_COMMON | Flag.ROLLOVER | Flag.DISCONTINUITY),
        Flags.ANALOG: int(_COMMON | Flag.OVER_RANGE | Flag.REFERENCE_ERROR),
        Flags.NONE: int(Flag.ONLINE),
    }
)
"""The bits that are flags for each kind. The other bits hold the state or are reserved."""

_REASONS: Final = (
    (Flag.RESTART, q.NOT_YET_READ),  # not updated since the device started
    (Flag.COMM_LOST, q.COMM_LOST),
    (Flag.REMOTE_FORCED, q.SUBSTITUTED),
    (Flag.LOCAL_FORCED, q.SUBSTITUTED),
)
_KIND_REASONS: Final = MappingProxyType(
    {
        Flags.BINARY: ((Flag.CHATTER_FILTER, q.BLOCKED),),  # changes too fast, so events are suppressed
        Flags.DOUBLE: ((Flag.CHATTER_FILTER, q.BLOCKED),),
        Flags.OUTPUT: (),
        Flags.COUNTER: (),  # ROLLOVER and DISCONTINUITY affect differences, not the count itself
        Flags.ANALOG: ((Flag.OVER_RANGE, q.OVERFLOW), (Flag.REFERENCE_ERROR, q.DEVICE_FAILURE)),
        Flags.NONE: (),
    }
)
_OFFLINE_REASONS: Final = q.NOT_YET_READ | q.COMM_LOST
_FORCED: Final = Flag.REMOTE_FORCED | Flag.LOCAL_FORCED


def _quality(flags: int, kind: Flags) -> Quality:
    reasons = 0
    for flag, reason in (*_REASONS, *_KIND_REASONS[kind]):
        if flags & flag:
            reasons |= reason
    if not flags & Flag.ONLINE:
        return q.BAD | (reasons if reasons & _OFFLINE_REASONS else reasons | q.INVALID)
    return q.UNCERTAIN | reasons if reasons else q.GOOD


QUALITIES: Final = MappingProxyType(
    {kind: tuple([_quality(octet & MASKS[kind], kind) for octet in range(256)]) for kind in Flags}
)
"""The quality for each kind and received flags octet. Bits that are not flags are ignored."""


def _outcome(status: int) -> Quality:
    if status == Status.SUCCESS:
        return q.GOOD
    return q.UNCERTAIN if status == Status.UNDEFINED else q.UNCERTAIN | q.BLOCKED


OUTCOMES: Final = tuple(map(_outcome, range(0x80)))
"""The quality of a command event for each control status: good, uncertain if undefined, otherwise also
blocked.
"""


def quality_to_flags(quality: Quality, kind: Flags, own: int | None = None) -> int:
    """Return the flags for a value of this quality, without the state bits.

    `own` holds the value's original DNP3 flags if it came from a point of the same kind. They are kept if
    they still match the quality. A value that is not good either has a flag besides ONLINE or lacks ONLINE.
    """
    mask = MASKS[kind]
    quality = q.of_value(quality)  # timestamp quality is conveyed separately
    if own is not None and QUALITIES[kind][own] == quality:
        return own & mask
    flags = 0 if q.is_bad(quality) else int(Flag.ONLINE)
    if quality & q.NOT_YET_READ:
        flags |= Flag.RESTART
    if quality & (q.COMM_LOST | q.STALE):
        flags |= Flag.COMM_LOST  # only the last known value
    if quality & q.SUBSTITUTED:
        flags |= (own or 0) & _FORCED or Flag.REMOTE_FORCED
    for flag, reason in _KIND_REASONS[kind]:
        if quality & reason:
            flags |= flag
    if quality & q.OUT_OF_RANGE and kind is Flags.ANALOG:
        flags |= Flag.OVER_RANGE
    if kind is Flags.COUNTER:
        flags |= (own or 0) & (Flag.ROLLOVER | Flag.DISCONTINUITY)
    flags &= mask
    if q.is_good(QUALITIES[kind][flags]) and not q.is_good(quality):
        flags |= Flag.COMM_LOST & mask  # no flag matches the reason, so use this one to mark it unreliable
    return int(flags)
