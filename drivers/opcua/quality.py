"""Conversion between gateway and OPC UA qualities and types, and from a point's reading to a `DataValue`.

The meanings follow Part 8, 6.3.2. A bad reading has no value. An uncertain reading keeps its value and has an
Uncertain status.
"""

from __future__ import annotations

import functools
import math
from typing import Final

from drivers.opcua.native_types import SCALAR_KINDS, to_variant
from drivers.opcua.wire.status_codes import BAD, CODE_MASK, SEVERITY_MASK, UNCERTAIN, StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core import quality as q
from gateway.core.point import Value, ValueType
from gateway.core.quality import Quality

_QUALITY_STATUS_PAIRS: Final = (
    # A quality maps to the status of the first row whose level and reasons it includes. A status maps to the
    # quality of the first row that has it.
    (q.GOOD | q.SUBSTITUTED, StatusCode.GoodLocalOverride),
    (q.GOOD, StatusCode.Good),
    (q.UNCERTAIN | q.SUBSTITUTED, StatusCode.UncertainSubstituteValue),
    (q.UNCERTAIN | q.COMM_LOST, StatusCode.UncertainNoCommunicationLastUsableValue),
    (q.UNCERTAIN | q.STALE, StatusCode.UncertainLastUsableValue),
    (q.UNCERTAIN | q.BLOCKED, StatusCode.UncertainLastUsableValue),
    (q.UNCERTAIN | q.OVERFLOW, StatusCode.UncertainSensorNotAccurate),
    (q.UNCERTAIN | q.OUT_OF_RANGE, StatusCode.UncertainEngineeringUnitsExceeded),
    (q.UNCERTAIN | q.NOT_YET_READ, StatusCode.UncertainInitialValue),
    (q.UNCERTAIN | q.CONFIG_FAULT, StatusCode.UncertainConfigurationError),
    (q.UNCERTAIN | q.DISAGREE, StatusCode.UncertainSubNormal),
    (q.UNCERTAIN, StatusCode.Uncertain),
    (q.BAD | q.NOT_YET_READ, StatusCode.BadWaitingForInitialData),
    (q.BAD | q.COMM_LOST, StatusCode.BadNoCommunication),
    (q.BAD | q.NO_SUCH_ADDRESS, StatusCode.BadNotFound),
    (q.BAD | q.CONFIG_FAULT, StatusCode.BadConfigurationError),
    (q.BAD | q.DEVICE_FAILURE, StatusCode.BadDeviceFailure),
    (q.BAD | q.BLOCKED, StatusCode.BadOutOfService),
    (q.BAD | q.OUT_OF_RANGE, StatusCode.BadOutOfRange),
    (q.BAD | q.OVERFLOW, StatusCode.BadOutOfRange),
    (q.BAD | q.INVALID, StatusCode.Bad),
    (q.BAD, StatusCode.Bad),
    # Status codes that other servers send, but this server never does.
    (q.BAD | q.COMM_LOST, StatusCode.BadCommunicationError),
    (q.BAD | q.COMM_LOST, StatusCode.BadConnectionClosed),
    (q.BAD | q.COMM_LOST, StatusCode.BadTimeout),
    (q.BAD | q.DEVICE_FAILURE, StatusCode.BadSensorFailure),
    (q.BAD | q.CONFIG_FAULT, StatusCode.BadNotConnected),
    (q.BAD | q.CONFIG_FAULT, StatusCode.BadUserAccessDenied),
    (q.BAD | q.CONFIG_FAULT, StatusCode.BadNotReadable),
    (q.BAD | q.CONFIG_FAULT, StatusCode.BadSecurityModeInsufficient),
    (q.BAD | q.NO_SUCH_ADDRESS, StatusCode.BadObjectDeleted),
    (q.BAD | q.NO_SUCH_ADDRESS, StatusCode.BadNodeIdUnknown),
    (q.BAD | q.NO_SUCH_ADDRESS, StatusCode.BadNodeIdInvalid),
)
_QUALITIES: Final = {int(status): quality for quality, status in reversed(_QUALITY_STATUS_PAIRS)}
_LEVELS: Final = {0: q.GOOD, UNCERTAIN: q.UNCERTAIN, BAD: q.BAD | q.INVALID, SEVERITY_MASK: q.BAD | q.INVALID}
_TYPES: Final = {
    ValueType.BOOL: BuiltInType.BOOLEAN,
    ValueType.INT: BuiltInType.INT64,
    ValueType.FLOAT: BuiltInType.DOUBLE,
    ValueType.STRING: BuiltInType.STRING,
    ValueType.BYTES: BuiltInType.BYTE_STRING,
}
_INTEGER_RANGES: Final = {
    BuiltInType.INT16: range(-(1 << 15), 1 << 15),
    BuiltInType.UINT16: range(1 << 16),
    BuiltInType.INT32: range(-(1 << 31), 1 << 31),
    BuiltInType.UINT32: range(1 << 32),
    BuiltInType.INT64: range(-(1 << 63), 1 << 63),
    BuiltInType.UINT64: range(1 << 64),
}
_FLOAT_MAX: Final = 3.4028234663852886e38
_DOES_NOT_FIT: Final = q.BAD | q.OVERFLOW


@functools.lru_cache(maxsize=1024)
def quality_to_status(quality: Quality) -> int:
    """Return the status code for a quality. Flags that concern only the timestamp are ignored."""
    quality = q.of_value(quality)
    level = q.level(quality)
    return next(
        int(status)
        for row_quality, status in _QUALITY_STATUS_PAIRS
        if q.level(row_quality) == level and row_quality & quality == row_quality
    )


@functools.lru_cache(maxsize=1024)
def status_to_quality(status: int) -> Quality:
    """Return the quality for a status code. For an unknown code, the two severity bits decide."""
    quality = _QUALITIES.get(status & CODE_MASK)
    return _LEVELS[status & SEVERITY_MASK] if quality is None else quality


def built_in_type(kind: ValueType) -> BuiltInType:
    """Return the OPC UA type for a value type. Raises KeyError for a structure, which cannot be exposed."""
    return _TYPES[kind]


def _rounded(kind: BuiltInType, value: Value) -> Value:
    if isinstance(value, float) and kind in _INTEGER_RANGES and math.isfinite(value):
        return round(value)
    return value


def _fits(kind: BuiltInType, value: Value) -> bool:
    integer_range = _INTEGER_RANGES.get(kind)
    if integer_range is not None:
        return isinstance(value, int) and value in integer_range  # a range searches linearly for other types
    return kind is not BuiltInType.FLOAT or not isinstance(value, int | float) or not abs(value) > _FLOAT_MAX


def as_type(kind: int, value: Value) -> Value:
    """Return an integer tag's past value, which a change of unit made a float. A fraction fits no integer."""
    if kind in _INTEGER_RANGES and isinstance(value, float) and math.isfinite(value):
        return round(value) if math.isclose(value, round(value), rel_tol=1e-12) else math.nan
    return value


def data_value(
    kind: int, value: Value, quality: Quality, source_time_ns: int | None, received_ns: int
) -> DataValue:
    """Return a point's reading as the DataValue that is sent in reads and notifications.

    The source time comes from the device. It is omitted if the device gave none or its clock is known to be
    wrong. The server time is when the gateway read the value; `received_ns` is 0 if nothing has been read
    yet. For `kind`, see `drivers.opcua.native_types`.
    """
    if value is None:
        variant = None
    elif (scalar := SCALAR_KINDS.get(kind)) is None:
        try:
            variant = to_variant(kind, value)
        except ValueError:
            variant, quality = None, q.worst(quality, _DOES_NOT_FIT)
    elif _fits(scalar, value := _rounded(scalar, value)):
        variant = Variant(scalar, value)
    else:
        variant, quality = None, q.worst(quality, _DOES_NOT_FIT)
    return DataValue(
        variant,
        quality_to_status(quality) if quality else 0,
        None if quality & q.CLOCK_NOT_SYNCHRONISED else source_time_ns,
        received_ns or None,
    )
