"""Rate limit for log lines that a remote peer can cause."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

# Limit (Listeners): Log lines per hour about rejected and closed connections, one per peer and reason.
# Beyond: Further events are only counted.
PEERS_MAX: Final = 128
PERIOD_NS: Final = 3600 * 1_000_000_000


class PeerLog:
    """Allows one log line per peer and topic in an hour, and `PEERS_MAX` in total."""

    def __init__(self) -> None:
        self._logged: Final[set[tuple[str, Hashable]]] = set()
        self._period_end_ns = 0

    def is_due(self, host: str, topic: Hashable, now_ns: int) -> bool:
        """Return whether to log this event. `host` has no port; `topic` has no text that the peer chose."""
        if not self._logged or now_ns >= self._period_end_ns:
            self._logged.clear()
            self._period_end_ns = now_ns + PERIOD_NS
        if (host, topic) in self._logged or len(self._logged) >= PEERS_MAX:
            return False
        self._logged.add((host, topic))
        return True
