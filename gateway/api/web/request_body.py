"""Buffers a request body up to a size limit, discarding the excess."""

from __future__ import annotations

from typing import Final

# excess bytes that are read and discarded, so that the sender can read the error response
SKIPPED_BYTES_MAX: Final = 1 << 20


class RequestBody:
    """The body buffer of a connection, reused for each request."""

    def __init__(self) -> None:
        self.limit = 0  # in bytes; 0 means that the request must have no body
        self._data: Final = bytearray()
        self._skipped = 0

    def reset(self, limit: int) -> None:
        """Reset the buffer for a new request whose body may have up to `limit` bytes."""
        self.limit, self._skipped = limit, 0
        self._data.clear()

    def add(self, data: bytes) -> bool:
        """Add a chunk of the body. Return False if no more should be read."""
        remaining = self.limit - len(self._data)
        self._data.extend(data[:remaining])
        self._skipped += max(0, len(data) - remaining)
        return bool(self.limit) and self._skipped <= SKIPPED_BYTES_MAX

    @property
    def error(self) -> str:
        """The reason why the body is rejected, or an empty string if it is accepted."""
        if not self._skipped:
            return ""
        return (
            f"found a body larger than {self.limit} bytes"
            if self.limit
            else "a request body is not allowed here"
        )

    def pop_body(self) -> bytes:
        """Return the complete body and clear the buffer."""
        data = bytes(self._data)
        self._data.clear()
        return data
