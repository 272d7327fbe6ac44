"""The cause of the end of a connection. Code decides by it, and users read the accompanying reason."""

from __future__ import annotations

import enum
import errno


class CloseCause(enum.Enum):
    """Why a connection ended."""

    PEER_CLOSED = enum.auto()  # an orderly end of the stream
    PEER_RESET = enum.auto()  # the peer may have discarded unread data
    PEER_DISCONNECTED = enum.auto()  # the peer announced the end in a message of its protocol
    STOPPING = enum.auto()  # an `Endpoint` closed it to stop, or to apply a new configuration
    OTHER = enum.auto()

    @classmethod
    def from_error(cls, error: Exception | None) -> CloseCause:
        """Return the cause for the error with which a transport was lost."""
        is_reset = isinstance(error, OSError) and error.errno in {errno.ECONNRESET, errno.EPIPE}
        return cls.PEER_RESET if is_reset else cls.OTHER

    @property
    def is_by_peer(self) -> bool:
        """Whether the peer ended the connection."""
        return self in {CloseCause.PEER_CLOSED, CloseCause.PEER_RESET, CloseCause.PEER_DISCONNECTED}
