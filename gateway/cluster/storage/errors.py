"""Why a call fails: a gRPC code, a text for people, and a `Fault` for programs."""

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
TEXT_MAX: Final = 200  # of what was found: an answer is no place for somebody's megabyte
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
    """Ends a call. Raised by services, `Judge`s and engines."""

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
        """`text`: for people; by default it is made of `field`, `found` and `expected`.

        `field`: as `entries[3].address.key`. `code`: another one than the reason's.
        """
        shown = _shown(found)
        super().__init__(text or f"{field}: found {shown}, expected {expected}")
        self.reason: Final = reason
        self.code: Final = code or _CODES[reason]
        self.field: Final = field
        self.found: Final = shown
        self.expected: Final = expected
        self.oldest_revision: Final = oldest_revision

    def trailers(self) -> tuple[tuple[str, bytes], ...]:
        """What a program reads: the bytes of google.rpc.Status."""
        return ((DETAILS_TRAILER, self.status().SerializeToString()),)

    def status(self) -> ErrorStatus:
        """All of it as a message."""
        fault = Fault(reason=self.reason)
        for name in ("field", "found", "expected", "oldest_revision"):
            if value := getattr(self, name):
                setattr(fault, name, value)
        packed = Packed()
        packed.Pack(fault)
        return ErrorStatus(code=self.code.value[0], message=str(self), details=[packed])


def invalid(field: str, found: object, expected: str) -> Failure:
    """Something in the request cannot be."""
    return Failure(REASON_INVALID, field=field, found=found, expected=expected)


def fault_of(trailers: object) -> Fault | None:
    """What a failed call says of itself, from its trailing metadata; None where it says nothing."""
    for name, value in trailers or ():  # type: ignore[attr-defined]  # pairs, of whichever client
        if name == DETAILS_TRAILER:
            for detail in ErrorStatus.FromString(value).details:
                fault = Fault()
                if detail.Unpack(fault):
                    return fault
    return None


def _shown(found: object) -> str:
    text = found if isinstance(found, str) else repr(found)
    return text if len(text) <= TEXT_MAX else f"{text[: TEXT_MAX - 1]}…"
