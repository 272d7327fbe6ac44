"""Messages that explain a station's rejection and name the setting that may fix it."""

from __future__ import annotations

from types import MappingProxyType
from typing import Final

from drivers.iec104.wire.describe import describe_cause
from drivers.iec104.wire.terms import TYPE_NAMES, Cause, TypeId

_HINTS: Final = MappingProxyType(
    {
        int(
            TypeId.C_IC_NA_1
        ): "the device's interrogation setting controls whether it is interrogated, and for which groups",
        int(
            TypeId.C_CI_NA_1
        ): "the device's counters setting controls whether counters are interrogated, and how they "
        "are frozen",
        int(TypeId.C_CS_NA_1): "remove the device's clock setting to stop setting the station's clock",
    }
)


def describe_command_rejection(cause: int, *, type_id: int, address: int, selects: bool) -> str:
    """Return a message that explains why a command was rejected.

    `cause` is the response's cause of transmission; `selects` is true for select-before-operate.
    """
    name = TYPE_NAMES.get(type_id, f"type {type_id}")
    if cause == Cause.UNKNOWN_TYPE:
        return (
            f"{describe_cause(cause)}: the station does not support {name}; set another type in the "
            "tag's write"
        )
    if cause == Cause.UNKNOWN_COMMON_ADDRESS:
        return f"{describe_cause(cause)}: check the device's common_address"
    if cause == Cause.UNKNOWN_OBJECT_ADDRESS:
        return (
            f"{describe_cause(cause)}: the station does not accept {name} at {address}; check the at "
            "key in the "
            "tag's write"
        )
    if cause >= Cause.UNKNOWN_TYPE:
        return describe_cause(cause)
    other = "not support selection (mode: direct" if selects else "require selection first (mode: select"
    return (
        "the station rejected the command without a reason: it may be in local control or interlocked, "
        f"or {other} in the tag's write)"
    )


def describe_inquiry_rejection(cause: int, *, type_id: int) -> str:
    """Return a message that explains why a station rejected an interrogation or clock synchronisation, and
    what to do.
    """
    reason = "refused" if cause == Cause.ACTIVATION_CONFIRMATION else describe_cause(cause)
    if cause == Cause.UNKNOWN_COMMON_ADDRESS:
        return f"{reason}: check the device's common_address"
    return f"{reason}; {_HINTS[type_id]}" if type_id in _HINTS else reason
