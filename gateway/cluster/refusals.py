"""Permanent rejections of writes by the site rules. Retrying such a write does not help."""

from __future__ import annotations

import enum
from typing import Final

from gateway.cluster.guards import LOCKED
from gateway.core.errors import GatewayError

KEPT: Final = b"kept until "  # start of the text of the guard that enforces `keep`
NOT_HERE: Final = " may not be stored at "  # separates the key from the site in an error message


class WriteDenied(GatewayError):
    """A rule forbids the write. Nothing was written."""


class WriteInvalid(GatewayError):
    """The rule of a key does not support this kind of write. Nothing was written."""


class RefusalKind(enum.IntEnum):
    """The class of an error, as it is stored and transmitted."""

    TEMPORARY = 0
    DENIED = 1
    INVALID = 2


def kind_of(error: GatewayError) -> RefusalKind:
    """Classify an error. Stores and other sites report their errors only as text."""
    if isinstance(error, WriteInvalid):
        return RefusalKind.INVALID
    text = str(error)
    is_denied = isinstance(error, WriteDenied) or LOCKED + KEPT.decode() in text or NOT_HERE in text
    return RefusalKind.DENIED if is_denied else RefusalKind.TEMPORARY


def error_of(text: str, kind: RefusalKind) -> GatewayError:
    """Return the exception for a stored or transmitted rejection."""
    kind = kind or kind_of(GatewayError(text))
    if kind is RefusalKind.TEMPORARY:
        return GatewayError(text)
    return WriteDenied(text) if kind is RefusalKind.DENIED else WriteInvalid(text)
