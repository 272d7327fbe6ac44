"""Base class for datagram transports that have a stream interface, where each `write` sends one datagram."""

from __future__ import annotations

import asyncio
from typing import Any


class DatagramTransport(asyncio.Transport):
    """An unbuffered datagram transport. A datagram is dropped if the kernel's buffer is full."""

    _is_closing = False

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return True for `is_datagram`, and `default` for any other name."""
        return True if name == "is_datagram" else default

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing: this transport has no write buffer."""

    def get_write_buffer_size(self) -> int:
        """Return 0: this transport has no write buffer."""
        return 0

    def is_closing(self) -> bool:
        """Return whether the transport is closing or closed."""
        return self._is_closing
