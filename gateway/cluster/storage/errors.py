"""Errors of storage calls: a gRPC status code, a human-readable message and a machine-readable `Fault`."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import grpc
from google.protobuf.any_pb2 import Any as Packed

from gateway.cluster.storage.generated.error_pb2 import (
    REASON_CHANGED,
    REASON_COMPACTED,
    REASON_DENIED,
    REASON_FULL,
    REASON_INVALID,
    REASON_NOT_FOUND,
    REASON_UNAVAILABLE,
    REASON_UNKNOWN,
    ErrorStatus,
    Fault,
    Reason,
)
from gateway.core.errors import GatewayError

DETAILS_TRAILER: Final = "grpc-status-details-bin"
TEXT_MAX: Final = 200  # maximum length of a client's value quoted in an error
_CODES: Final[Mapping[Reason, grpc.StatusCode]] = MappingProxyType(
    {
        REASON_INVALID: grpc.StatusCode.INVALID_ARGUMENT,
        REASON_NOT_FOUND: grpc.StatusCode.NOT_FOUND,
        REASON_CHANGED: grpc.StatusCode.ABORTED,
        REASON_DENIED: grpc.StatusCode.PERMISSION_DENIED,
        REASON_FULL: grpc.StatusCode.RESOURCE_EXHAUSTED,
        REASON_UNAVAILABLE: grpc.StatusCode.UNAVAILABLE,
        REASON_UNKNOWN: grpc.StatusCode.UNKNOWN,
        REASON_COMPACTED: grpc.StatusCode.OUT_OF_RANGE,
    }
)


class Failure(GatewayError):
    """An error that ends a call. Raised by services, `CallAuthoriser`s and engines."""

    def __init__(
        self,
        reason: Reason,
        text: str = "",
        *,
        field: str = "",
        found: object = "",
        expected: str = "",
        oldest_revision: int = 0,
        code: grpc.StatusCode | None = None,
    ) -> None:
        """Create the error. The message `text` defaults to one built from `field`, `found` and `expected`.

        `field` is a path such as `entries[3].address.key`. `code` overrides the reason's default status code.
        """
        formatted = _format_value(found)
        super().__init__(text or f"{field}: found {formatted}, expected {expected}")
        self.reason: Final = reason
        self.code: Final = code or _CODES[reason]
        self.field: Final = field
        self.found: Final = formatted
        self.expected: Final = expected
        self.oldest_revision: Final = oldest_revision

    def trailers(self) -> tuple[tuple[str, bytes], ...]:
        """Return the trailing metadata for the client: a serialised google.rpc.Status."""
        return ((DETAILS_TRAILER, self.status().SerializeToString()),)

    def status(self) -> ErrorStatus:
        """Return the error as an `ErrorStatus` message."""
        error_detail = Fault(reason=self.reason)
        for name in ("field", "found", "expected", "oldest_revision"):
            if value := getattr(self, name):
                setattr(error_detail, name, value)
        packed = Packed()
        packed.Pack(error_detail)
        return ErrorStatus(code=self.code.value[0], message=str(self), details=[packed])


def invalid(field: str, value: object, expected: str) -> Failure:
    """Return the `Failure` for an invalid field in a request."""
    return Failure(REASON_INVALID, field=field, found=value, expected=expected)


def fault_from_trailers(trailers: object) -> Fault | None:
    """Return the `Fault` in a failed call's trailing metadata, or None if there is none."""
    for name, value in trailers or ():  # type: ignore[attr-defined]  # pairs, from any client
        if name == DETAILS_TRAILER:
            for detail in ErrorStatus.FromString(value).details:
                error_detail = Fault()
                if detail.Unpack(error_detail):
                    return error_detail
    return None


def _format_value(value: object) -> str:
    text = value if isinstance(value, str) else repr(value)
    return text if len(text) <= TEXT_MAX else f"{text[: TEXT_MAX - 1]}…"
