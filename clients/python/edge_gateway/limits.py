"""Checks for requests that no gateway would accept, made before anything is sent."""

from __future__ import annotations

from typing import Any, Final

from edge_gateway.errors import Invalid

VALUE_BYTES_MAX: Final = 256 << 10
REQUEST_BYTES_MAX: Final = 4 << 20
INT64: Final = range(-(1 << 63), 1 << 63)


class OutOfRange(Invalid, ValueError):
    """An integer does not fit its field. It is also the `ValueError` that protobuf would raise."""


def _invalid(field: str, found: str, expected: str, kind: type[Invalid] = Invalid) -> Invalid:
    return kind(f"{field}: found {found}, expected {expected}", field=field, found=found, expected=expected)


def integer(value: int, field: str, allowed: range = INT64) -> int:
    """Return `value`. Raises `Invalid` if it does not fit into 64 bits."""
    if not allowed.start <= value < allowed.stop:
        expected = f"an integer from {allowed.start} to {allowed.stop - 1}"
        raise _invalid(field, str(value), expected, OutOfRange)
    return value


def check_value(value: bytes, field: str) -> None:
    """Raise `Invalid` if `value` has to be uploaded as an object."""
    if len(value) > VALUE_BYTES_MAX:
        raise _invalid(
            field, f"{len(value)} bytes", f"at most {VALUE_BYTES_MAX}: store larger data as an object"
        )


def check_request(request: Any) -> None:
    """Raise `Invalid` if gRPC would reject the message as too large."""
    if (size := request.ByteSize()) > REQUEST_BYTES_MAX:
        raise _invalid("request", f"{size} bytes", f"at most {REQUEST_BYTES_MAX}")
