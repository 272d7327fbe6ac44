"""The causes for which a store or another site rejects a request.

Released peers send only the text of an error, and match it themselves, so the texts below must not change.
"""

from __future__ import annotations

import enum
import re
from typing import Final

from gateway.cluster.keyvalue.guards import LOCKED
from gateway.core.errors import GatewayError

KEPT: Final = b"kept until "  # start of the text of the guard that enforces `keep`
NOT_HERE: Final = " may not be stored at "  # separates the key from the site in an error message
AGENT_WRITES: Final = "only the agent of this site writes it"  # start of the text of a rule's guard
OTHER_RULES: Final = "expected the same rules at all sites"
UNKNOWN_SESSION: Final = "the session is not known: open a new one"
UNKNOWN_LEASE: Final = "there is no lease"  # followed by its number
PRECONDITION_CHANGED: Final = "a key that this needs has changed"
_SILENT_SITE: Final = re.compile(r"nothing was written: (?:.*?; )??(\S+) does not respond(?:;|$)")


class ErrorCause(enum.Enum):
    """The cause of an error that a store or another site reports."""

    NEEDS_AGENT = enum.auto()  # the write is allowed, but the site agent must execute it
    DENIED = enum.auto()  # by the site rules, so retrying does not help
    UNKNOWN_SESSION = enum.auto()
    UNKNOWN_LEASE = enum.auto()
    PRECONDITION_CHANGED = enum.auto()
    OTHER = enum.auto()

    @classmethod
    def parse(cls, error: str) -> ErrorCause:
        """Return the cause of an error, given its text."""
        _, is_locked, guard = error.rpartition(LOCKED)  # the key comes first, and may contain any text
        if is_locked and guard.startswith(AGENT_WRITES):
            return cls.NEEDS_AGENT
        if any(marker in error for marker in (LOCKED + KEPT.decode(), NOT_HERE, OTHER_RULES)):
            return cls.DENIED
        return _STORE_ERRORS.get(error.rstrip(" -0123456789"), cls.OTHER)


_STORE_ERRORS: Final = {
    UNKNOWN_SESSION: ErrorCause.UNKNOWN_SESSION,
    UNKNOWN_LEASE: ErrorCause.UNKNOWN_LEASE,
    PRECONDITION_CHANGED: ErrorCause.PRECONDITION_CHANGED,
}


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
    is_denied = isinstance(error, WriteDeniedError) or ErrorCause.parse(str(error)) is ErrorCause.DENIED
    return RejectionKind.DENIED if is_denied else RejectionKind.TEMPORARY


def silent_site(error: GatewayError) -> str:
    """Return the site whose silence has ended an all-or-none write, or an empty string."""
    match = _SILENT_SITE.match(str(error))
    return match[1] if match else ""


def build_error(text: str, kind: RejectionKind = RejectionKind.TEMPORARY) -> GatewayError:
    """Return the exception for a stored or transmitted rejection."""
    kind = kind or classify_error(GatewayError(text))
    if kind is RejectionKind.TEMPORARY:
        return GatewayError(text)
    return WriteDeniedError(text) if kind is RejectionKind.DENIED else InvalidWriteError(text)
