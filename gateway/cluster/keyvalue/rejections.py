"""Permanent rejections of writes by the site rules. Retrying such a write does not help."""

from __future__ import annotations

import enum
from typing import Final

from gateway.cluster.keyvalue.guards import LOCKED
from gateway.core.errors import GatewayError

KEPT: Final = b"kept until "  # start of the text of the guard that enforces `keep`
NOT_HERE: Final = " may not be stored at "  # separates the key from the site in an error message


class WriteDeniedError(GatewayError):
    """A rule forbids the write. Nothing was written."""


class InvalidWriteError(GatewayError):
    """The rule of a key does not support this kind of write. Nothing was written."""


class RejectionKind(enum.IntEnum):
    """The class of an error, as it is stored and transmitted."""

    TEMPORARY = 0
    DENIED = 1
    INVALID = 2


def classify_error(error: GatewayError) -> RejectionKind:
    """Classify an error. Stores and other sites report their errors only as text."""
    if isinstance(error, InvalidWriteError):
        return RejectionKind.INVALID
    text = str(error)
    is_denied = isinstance(error, WriteDeniedError) or LOCKED + KEPT.decode() in text or NOT_HERE in text
    return RejectionKind.DENIED if is_denied else RejectionKind.TEMPORARY


def build_error(text: str, kind: RejectionKind) -> GatewayError:
    """Return the exception for a stored or transmitted rejection."""
    kind = kind or classify_error(GatewayError(text))
    if kind is RejectionKind.TEMPORARY:
        return GatewayError(text)
    return WriteDeniedError(text) if kind is RejectionKind.DENIED else InvalidWriteError(text)
