"""Describes why an outstation rejected a request, and suggests a setting where one helps."""

from __future__ import annotations

from types import MappingProxyType
from typing import Final

from drivers.dnp3.polling.timekeeping import Procedure
from drivers.dnp3.wire.terms import REQUEST_ERRORS, Function, Indications, Status

_DESCRIPTIONS: Final = MappingProxyType(
    {
        Indications.NO_FUNCTION: "function code not supported",
        Indications.OBJECT_UNKNOWN: "object type not supported",
        Indications.PARAMETER_ERROR: "invalid points or values in the request",
        Indications.ALREADY_EXECUTING: "the operation is already in progress",
    }
)
_HINTS: Final = MappingProxyType(
    {
        "assigning class": "remove event_class from its tags to use the classes configured in the outstation",
        "deadbands": "remove event_deadband from its tags to use the deadbands configured in the outstation",
        "unsolicited on": "its events are polled instead; remove unsolicited to stop requesting this",
        "freeze": "remove freeze from the device to stop freezing its counters",
        "frozen counters": "remove freeze from the device to stop reading them",
    }
)
"""A configuration hint for each request name prefix."""


def describe_errors(errors: Indications) -> str:
    """Describe the error indications, such as `NO_FUNCTION (function code not supported)`."""
    bits = [bit for bit in Indications if bit & errors & REQUEST_ERRORS]
    return ", ".join(f"{bit.name} ({_DESCRIPTIONS[bit]})" for bit in bits)


def describe_rejected_request(name: str, errors: Indications, *, procedure: Procedure) -> str:
    """Describe a rejected poll or setup request, with a hint.

    `procedure` is the time sync procedure in use.
    """
    hint = next((text for start, text in _HINTS.items() if name.startswith(start)), "")
    if name in {"time", "time written"}:
        is_plain = procedure is Procedure.PLAIN
        setting = (
            "time_sync: never disables setting its clock"
            if is_plain
            else "time_procedure: plain sets the clock"
        )
        hint = f"{setting} (on the link)" if is_plain else f"{setting} in one step (on the link)"
    message = f"{name}: rejected with {describe_errors(errors)}"
    return f"{message}; {hint}" if hint else message


def describe_rejected_control(function: Function, errors: Indications, *, is_binary: bool) -> str:
    """Describe a rejected control request, with a hint."""
    hint = ""
    if errors & Indications.NO_FUNCTION:
        hint = (
            "use mode: direct in the tag's write to skip the select"
            if function in {Function.SELECT, Function.OPERATE}
            else "use mode: sbo in the tag's write to select first"
        )
    elif errors & (Indications.OBJECT_UNKNOWN | Indications.PARAMETER_ERROR):
        hint = "check the index in the tag's at" + ("" if is_binary else ", and size in its write")
    message = f"the outstation rejected the request with {describe_errors(errors)}"
    return f"{message}; {hint}" if hint else message


def status_hint(status: Status, function: Function, *, is_binary: bool) -> str:
    """Return a configuration hint for a control status, or an empty string."""
    if status is Status.NO_SELECT and function is not Function.OPERATE:
        return "use mode: sbo in the tag's write to select first"
    if status in {Status.NOT_SUPPORTED, Status.FORMAT_ERROR}:
        return (
            "check on and off in the tag's write: latch or pulse, close or trip"
            if is_binary
            else "check size in the tag's write, which sets the data type that is sent"
        )
    return ""
