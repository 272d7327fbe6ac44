"""Parses the AE titles in an association request (PS3.8, 9.3.2) and builds rejections (9.3.4)."""

from __future__ import annotations

import enum
import struct
from typing import Final, NamedTuple

REQUEST_HEAD_BYTES: Final = 42  # PDU header, protocol version and both titles
_REQUEST: Final = 0x01
_REJECT: Final = 0x03


class AssociationRequest(NamedTuple):
    """The AE titles in an A-ASSOCIATE-RQ."""

    called: str
    calling: str


class Rejection(enum.Enum):
    """Result, source and reason of an A-ASSOCIATE-RJ."""

    CALLING_TITLE = (1, 1, 3)  # permanent: calling AE title not recognised
    CALLED_TITLE = (1, 1, 7)  # permanent: called AE title not recognised
    CONGESTION = (2, 3, 1)  # transient: temporary congestion
    LIMIT = (2, 3, 2)  # transient: local limit exceeded


def read_request(head: bytes) -> AssociationRequest:
    """Parse the first `REQUEST_HEAD_BYTES` of a connection.

    Raises ValueError if they are not an association request.
    """
    if len(head) < REQUEST_HEAD_BYTES or head[0] != _REQUEST:
        raise ValueError("expected a DICOM association request (A-ASSOCIATE-RQ)")
    called, calling = (head[start : start + 16].decode("ascii", "replace").strip() for start in (10, 26))
    return AssociationRequest(called, calling)


def reject(rejection: Rejection) -> bytes:
    """Encode an A-ASSOCIATE-RJ PDU."""
    return struct.pack(">BBIBBBB", _REJECT, 0, 4, 0, *rejection.value)
