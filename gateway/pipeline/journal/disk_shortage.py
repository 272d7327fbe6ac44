"""Decides how much history must give way while disk space is low."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.disk.writer import State, Writer

LASTING_NS: Final = 60 * NS_PER_S  # after this long, the whole reserve is restored
CHECKS_AHEAD: Final = 2  # until then, space is freed for the writes of this many checks


class DiskShortage:
    """Follows a shortage from check to check, because another program may need the space only briefly."""

    def __init__(self) -> None:
        self._since_ns: int | None = None
        self._bytes_put = 0
        self._was_refused = False

    def bytes_to_free(
        self, writers: Sequence[Writer], *, missing_bytes: int, free_bytes: int | None, now_ns: int
    ) -> int:
        """Return how much to delete now. `missing_bytes` is what the reserve lacks. Call it every second."""
        put = sum(writer.bytes_put for writer in writers)
        recent, self._bytes_put = put - (self._bytes_put or put), put
        was_refused, self._was_refused = self._was_refused, False
        if missing_bytes <= 0:
            self._since_ns = None
            return 0
        if self._since_ns is None:
            self._since_ns = now_ns
        if any(writer.is_deleting for writer in writers):  # the free space does not show that yet
            return 0
        if now_ns - self._since_ns >= LASTING_NS:
            return missing_bytes
        waiting = put - sum(writer.bytes_durable for writer in writers)
        if free_bytes is not None and (needed := waiting + CHECKS_AHEAD * recent - free_bytes) > 0:
            return min(needed, missing_bytes)
        if any(writer.state is State.FULL for writer in writers):
            # Either a quota hides the shortage, or it is over and the writer has not retried yet.
            self._was_refused = not was_refused
            return waiting if was_refused else 0
        return 0
