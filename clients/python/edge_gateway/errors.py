"""The exceptions that calls raise. All derive from `EdgeGatewayError`."""

from __future__ import annotations

from types import MappingProxyType
from typing import Any, Final

import grpc

from edge_gateway.generated import error_pb2 as schema

_DETAILS: Final = "grpc-status-details-bin"


class EdgeGatewayError(Exception):
    """A call failed.

    The message gives the reason; `field`, `found` and `expected` give it to programs, where known.
    """

    def __init__(self, text: str, *, field: str = "", found: str = "", expected: str = "") -> None:
        super().__init__(text)
        self.field: Final = field
        self.found: Final = found
        self.expected: Final = expected


class Invalid(EdgeGatewayError):
    """The request is invalid. `field` names the offending field."""


class NotFound(EdgeGatewayError):
    """There is no such key, version or lease."""


class Changed(EdgeGatewayError):
    """Another client has changed the key in the meantime. Read it again before retrying."""


class Denied(EdgeGatewayError):
    """The application is not permitted to do this, or its id or secret is not recognised."""


class Full(EdgeGatewayError):
    """A quota or rate limit was exceeded, or the disk is full."""


class Unavailable(EdgeGatewayError):
    """No gateway responded in time. The request had no effect."""


class Unknown(EdgeGatewayError):
    """The outcome is unknown: the request may have been applied. Read the current state before retrying."""


class Compacted(EdgeGatewayError):
    """The changes from that revision are no longer retained.

    Read the keys again and watch from the new revision.
    """


class NotAuthenticated(Denied):
    """The token has expired or is invalid. The client requests a new one before raising this."""


class Silent(Unknown):
    """A gateway accepted the call but did not respond in time: it is frozen, or the network is slow."""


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
_BY_CODE: Final = MappingProxyType(  # for errors from gRPC itself, or from a peer that is not a gateway
    {
        grpc.StatusCode.INVALID_ARGUMENT: Invalid,
        grpc.StatusCode.UNIMPLEMENTED: Invalid,
        grpc.StatusCode.NOT_FOUND: NotFound,
        grpc.StatusCode.PERMISSION_DENIED: Denied,
        grpc.StatusCode.RESOURCE_EXHAUSTED: Full,
    }
)


def error_of(failed: grpc.aio.AioRpcError) -> EdgeGatewayError:
    """Convert a gRPC error to an SDK exception. It is `Unknown` if the request may have been applied."""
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
    """Convert a gateway's error status to an SDK exception."""
    for detail in status.details:
        fault = schema.Fault()
        if detail.Unpack(fault):
            kind = _TYPES.get(fault.reason, Unknown)
            return kind(status.message, field=fault.field, found=fault.found, expected=fault.expected)
    return Unknown(status.message)
