"""Why a call failed, as types. All are `EdgeGatewayError`s."""

from __future__ import annotations

from types import MappingProxyType
from typing import Any, Final

import grpc

from edge_gateway.generated import error_pb2 as schema

_DETAILS: Final = "grpc-status-details-bin"


class EdgeGatewayError(Exception):
    """A call failed. The text says why; for programs, `field`, `found` and `expected` do, where known."""

    def __init__(self, text: str, *, field: str = "", found: str = "", expected: str = "") -> None:
        super().__init__(text)
        self.field: Final = field
        self.found: Final = found
        self.expected: Final = expected


class Invalid(EdgeGatewayError):
    """Something in the request cannot be: `field` says what."""


class NotFound(EdgeGatewayError):
    """There is no such key, version or lease."""


class Changed(EdgeGatewayError):
    """Somebody else changed the key meanwhile: read it again, then decide anew."""


class Denied(EdgeGatewayError):
    """The application may not do this, or nobody knows its id and secret."""


class Full(EdgeGatewayError):
    """A quota, a rate or the disk."""


class Unavailable(EdgeGatewayError):
    """No gateway answered in time. Nothing happened."""


class Unknown(EdgeGatewayError):
    """No gateway said how it went: it may have happened. Read what is there before you do it again."""


class Compacted(EdgeGatewayError):
    """The changes from that revision on are no longer kept: read the keys again, and watch from there."""


class NotAuthenticated(Denied):
    """The token has ended or does not hold. The client asks for a new one before it says so."""


class Silent(Unknown):
    """A gateway took the call and said nothing for a while: it stands still, or the line is slow."""


_TYPES: Final = MappingProxyType(
    {
        schema.REASON_INVALID: Invalid,
        schema.REASON_NOT_FOUND: NotFound,
        schema.REASON_CHANGED: Changed,
        schema.REASON_DENIED: Denied,
        schema.REASON_FULL: Full,
        schema.REASON_UNAVAILABLE: Unavailable,
        schema.REASON_UNKNOWN: Unknown,
        schema.REASON_COMPACTED: Compacted,
    }
)
_BY_CODE: Final = MappingProxyType(  # where what answered is no gateway, or gRPC itself
    {
        grpc.StatusCode.INVALID_ARGUMENT: Invalid,
        grpc.StatusCode.UNIMPLEMENTED: Invalid,
        grpc.StatusCode.NOT_FOUND: NotFound,
        grpc.StatusCode.PERMISSION_DENIED: Denied,
        grpc.StatusCode.RESOURCE_EXHAUSTED: Full,
    }
)


def error_of(failed: grpc.aio.AioRpcError) -> EdgeGatewayError:
    """The type for what gRPC says. Where nobody knows whether it happened: `Unknown`."""
    text = failed.details() or failed.code().name
    if failed.code() is grpc.StatusCode.UNAUTHENTICATED:
        return NotAuthenticated(text)
    if failed.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
        return Silent(text)
    trailers: Any = failed.trailing_metadata()
    for name, value in trailers or ():
        if name == _DETAILS:
            return error_of_status(schema.ErrorStatus.FromString(value))
    return _BY_CODE.get(failed.code(), Unknown)(text)


def error_of_status(status: schema.ErrorStatus) -> EdgeGatewayError:
    """The same for what a gateway says itself."""
    for detail in status.details:
        fault = schema.Fault()
        if detail.Unpack(fault):
            kind = _TYPES.get(fault.reason, Unknown)
            return kind(status.message, field=fault.field, found=fault.found, expected=fault.expected)
    return Unknown(status.message)
