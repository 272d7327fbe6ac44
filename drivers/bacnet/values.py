"""Converts BACnet values, status flags and errors to the gateway's values and qualities, and back."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from drivers.bacnet.wire import values as wire
from drivers.bacnet.wire.names import Reliability, name_of
from drivers.bacnet.wire.services import PropertyError, Result
from gateway.core import quality as q
from gateway.core.encoding.float32 import SINGLE_OVER, as_singles, shortest_singles
from gateway.core.point import Value
from gateway.core.quality import Quality

FAULT: Final = 2  # status flags (12.2.7); in-alarm (1) says nothing about the value's quality
OVERRIDDEN: Final = 4
OUT_OF_SERVICE: Final = 8
UNKNOWN_OBJECT: Final = 31  # error codes (clause 21)
UNKNOWN_PROPERTY: Final = 32
_MISSING: Final = frozenset({UNKNOWN_OBJECT, UNKNOWN_PROPERTY, 36, 42})  # unsupported type, invalid index
_ERROR_QUALITIES: Final = {
    27: q.BAD | q.CONFIG_FAULT,  # read-access-denied
    50: q.BAD | q.CONFIG_FAULT,  # property-is-not-an-array
    72: q.BAD | q.INVALID,  # value-not-initialized
}
_FAULT_REASONS: Final = {2: q.OUT_OF_RANGE, 3: q.OUT_OF_RANGE, 12: q.COMM_LOST}  # by reliability
_DATATYPES: Final[dict[type, str]] = {
    float: "real",
    wire.Double: "double",
    wire.Unsigned: "unsigned",
    wire.Signed: "integer",
    wire.Enumerated: "enumerated",
    bool: "boolean",
    str: "string",
    wire.BitString: "bits",
}
_INTEGERS: Final = {
    "unsigned": (wire.Unsigned, 0, 2**64 - 1),
    "enumerated": (wire.Enumerated, 0, 2**32 - 1),
    "integer": (wire.Signed, -(2**63), 2**63 - 1),
}


class Sample(NamedTuple):
    """A tag's value and quality, and the reason if the quality is not good."""

    value: Value
    quality: Quality = q.GOOD
    reason: str = ""


def is_missing(error: PropertyError) -> bool:
    """Return whether the error means that the object, property or element does not exist."""
    return error.code in _MISSING


def to_value(datatype: str, decoded: wire.Value) -> Value:
    """Return the value of a tag with this datatype, or None if the device sent something else."""
    return to_sample(datatype, decoded).value


def to_sample(datatype: str, result: Result) -> Sample:
    """Convert the result of reading a property, without regard to the object's status."""
    if isinstance(result, PropertyError):
        other = _ERROR_QUALITIES.get(result.code, q.BAD | q.DEVICE_FAILURE)
        return Sample(None, q.BAD | q.NO_SUCH_ADDRESS if is_missing(result) else other, str(result))
    if isinstance(result, wire.Undecodable):
        return Sample(None, q.BAD | q.INVALID, f"the device sent {result.reason}")
    match datatype, result:
        case "override", _ if not isinstance(result, tuple):
            return Sample(result is not None)
        case _, None:
            return Sample(None, q.BAD | q.INVALID, "the value is null")
        case "real" | "double", float(number):
            if not math.isfinite(number):
                return Sample(None, q.BAD | q.INVALID, f"the value is {number}")
            return Sample(float(number) if isinstance(number, wire.Double) else shortest_singles([number])[0])
        case "binary" | "boolean", int(state):
            if state not in {0, 1}:
                return Sample(None, q.BAD | q.INVALID, f"found the state {state}, expected 0 or 1")
            return Sample(bool(state))
        case "unsigned" | "integer" | "enumerated", int(integer) if not isinstance(integer, bool):
            return Sample(int(integer))
        case "string", str(text):
            return Sample(text)
        case "bits", wire.BitString(mask, _) if mask < 2**64:
            return Sample(mask)
        case "bits", wire.BitString():
            return Sample(None, q.BAD | q.OVERFLOW, "found a bit set above bit 63, expected at most 64 bits")
    found = _DATATYPES.get(type(result))
    advice = f"set type: {found}" if found else "dates, times, lists and structures cannot be tags"
    reason = f"found a value of type {found or 'other'}, expected {datatype}; {advice}"
    return Sample(None, q.BAD | q.CONFIG_FAULT, reason)


def quality_of(flags: int | wire.BitString | None, reliability: int | None = None) -> Quality:
    """Return the quality that an object's status flags and reliability give its present value."""
    mask = flags.mask if isinstance(flags, wire.BitString) else flags or 0
    if mask & FAULT or reliability:
        return q.BAD | _FAULT_REASONS.get(reliability or 0, q.DEVICE_FAILURE)
    reasons = (q.SUBSTITUTED if mask & OVERRIDDEN else 0) | (q.BLOCKED if mask & OUT_OF_SERVICE else 0)
    return q.UNCERTAIN | reasons if reasons else q.GOOD


def with_status(sample: Sample, flags: Result, reliability: Result = None) -> Sample:
    """Apply the results of reading status-flags and reliability to a present value."""
    if flags is None or (isinstance(flags, PropertyError) and flags.code == UNKNOWN_PROPERTY):
        return sample  # this object has no status
    if not isinstance(flags, wire.BitString):
        if q.is_bad(sample.quality):
            return sample
        found = flags if isinstance(flags, PropertyError) else "it is not a bit string"
        return Sample(sample.value, q.UNCERTAIN, f"status-flags cannot be read: {found}")
    code = int(reliability) if isinstance(reliability, int) else None
    quality = quality_of(flags, code)
    if q.is_bad(quality):
        detail = f": {name_of(Reliability, code)}" if code else ""
        return Sample(None, quality, f"the object reports a fault{detail}")
    if quality == q.GOOD or q.is_bad(sample.quality):
        return sample
    state = "out of service" if flags.mask & OUT_OF_SERVICE else "overridden at the device"
    return Sample(sample.value, quality, f"the object is {state}")


def to_wire(datatype: str, value: Value) -> wire.Value:
    """Return the BACnet value that a command writes. Raises ValueError if it does not fit the datatype."""
    match datatype, value:
        case "override", False:
            return None
        case "override", _:
            raise ValueError(f"found {value!r}, expected false: an override can only be released here")
        case "binary" | "boolean", bool(state):
            return state if datatype == "boolean" else wire.Enumerated(state)
        case "string", str(text) if not any("\ud800" <= character <= "\udfff" for character in text):
            return text
        case _, bool():
            pass
        case "double", int(number) | float(number) if abs(number) < 2**1024:
            return wire.Double(number)
        case "real", int(number) | float(number) if abs(number) < SINGLE_OVER:
            return as_singles([number])[0]
        case _, int(number) | float(number) if datatype in _INTEGERS:
            kind, low, high = _INTEGERS[datatype]
            if not low <= number <= high or number != int(number):
                raise ValueError(f"found {value!r}, expected a whole number from {low} to {high}")
            encoded: int = kind(number)
            return encoded
    raise ValueError(f"found {value!r}, expected a value that fits the type {datatype}")
