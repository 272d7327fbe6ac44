"""Decides from successive samples whether a listener counts as full. No I/O and no timers."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.components import ListenerLoad

DEDICATED_MAX: Final = 2
"""A listener for one client, or for a redundant pair, is meant to be occupied."""
TURNED_AWAY_NS: Final = 30 * NS_PER_S
"""A listener counts as full for this long after it last turned a connection away."""


class Fullness:
    """The state of one listener between two samples."""

    def __init__(self) -> None:
        self._turned_away = 0
        self._full_until_ns = 0

    def observe(self, load: ListenerLoad, now_ns: int) -> None:
        """Record a sample."""
        if load.turned_away > self._turned_away:
            self._full_until_ns = now_ns + TURNED_AWAY_NS
        self._turned_away = load.turned_away

    def reason(self, load: ListenerLoad, now_ns: int) -> str:
        """Return the finding for the last sample, or an empty string if the listener has room."""
        usage = f"{load.connections} of {load.limit} connections"
        if now_ns < self._full_until_ns:
            return f"the listener is full and turns connections away ({usage})"
        if load.connections >= load.limit > DEDICATED_MAX:
            return f"the listener is full ({usage})"
        return ""
