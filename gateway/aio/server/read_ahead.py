"""A byte budget for the large messages that the connections of one listener hold in memory."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

Holder: TypeAlias = Callable[[], None]
"""Identifies a connection. It is called when the connection should check `may_read` again."""


class ReadAheadBudget:
    """Over the budget, only the oldest holder may read, so that one message can always be completed.

    A slow holder keeps reading and shares this exemption with the next one, which may use up to
    `extra_bytes_max` above the budget. Memory is therefore bounded by both amounts plus one message.
    Connections with little data do not register and never wait.
    """

    def __init__(self, bytes_max: int, extra_bytes_max: int) -> None:
        self.held_bytes = 0
        self._bytes_max: Final = bytes_max
        self._total_bytes_max: Final = bytes_max + extra_bytes_max
        self._holders: Final[dict[Holder, int]] = {}  # oldest first
        self._complete: Final[set[Holder]] = set()  # these wait for storage, not for their senders
        self._reading: set[Holder] = set()  # holders that were allowed to read at the last review
        self._slow: Final[set[Holder]] = set()

    @property
    def is_blocked(self) -> bool:
        """Whether all memory is in use and other holders wait for a slow one."""
        return (
            self.held_bytes > self._total_bytes_max
            and len(self._holders) > 1
            and next(iter(self._holders)) in self._slow
        )

    def hold(self, holder: Holder, size_bytes: int, *, is_complete: bool) -> None:
        """Record how much a connection holds now, and whether its first message has arrived in full."""
        self.held_bytes += size_bytes - self._holders.get(holder, 0)
        self._holders[holder] = size_bytes
        if is_complete:
            self._complete.add(holder)
            self._slow.discard(holder)

    def release(self, holder: Holder) -> None:
        """Release a connection's share of the budget and wake the other holders."""
        if holder in self._holders:
            self.held_bytes -= self._holders.pop(holder)
            for group in (self._complete, self._reading, self._slow):
                group.discard(holder)
            self._wake()

    def may_read(self, holder: Holder) -> bool:
        """Return whether a connection that holds something may read more."""
        if self.held_bytes <= self._bytes_max:
            return True
        for older in self._holders:
            if older == holder:
                return True
            if older not in self._slow or self.held_bytes > self._total_bytes_max:
                break
        return False

    def review(self) -> None:
        """Call periodically. A holder that could read for a whole period and has not finished is slow."""
        self._slow.update(self._reading - self._complete)
        self._reading = {holder for holder in self._holders if self.may_read(holder)}
        self._wake()

    def _wake(self) -> None:
        for holder in list(self._holders):
            holder()
