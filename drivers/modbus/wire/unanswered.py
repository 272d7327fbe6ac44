"""Tracks the requests on a serial line that got no response, because it may still arrive at any time."""

from __future__ import annotations

from collections import deque
from typing import Final

from drivers.modbus.wire.client import ExpectedResponse

_REMEMBERED: Final = 3  # requests of each unit, and so the most repetitions of one read
_RECENT_NS: Final = 600_000_000_000
_READS: Final = frozenset({1, 2, 3, 4, 23})  # their responses repeat no address


class UnansweredRequests:
    """The unanswered requests of each unit since its last accepted response. A unit responds in order."""

    def __init__(self) -> None:
        self.by_unit: Final[dict[int, deque[ExpectedResponse]]] = {}
        self._timeout_ns: Final[dict[int, int]] = {}
        self._late_ns: Final[dict[int, int]] = {}

    def add(self, expected: ExpectedResponse, now_ns: int) -> None:
        """Record a request that timed out."""
        self.by_unit.setdefault(expected.unit, deque(maxlen=_REMEMBERED)).append(expected)
        self._timeout_ns[expected.unit] = now_ns

    def count_like(self, expected: ExpectedResponse) -> int:
        """Return how many missing responses would look like `expected`."""
        return sum(earlier.head == expected.head for earlier in self.by_unit[expected.unit])

    def accept(self, expected: ExpectedResponse) -> bool:
        """Record a response that fits `expected`. Return False if it may belong to a different read."""
        requests = self.by_unit[expected.unit]
        if expected.request[0] in _READS and any(
            earlier.head == expected.head and earlier.request != expected.request for earlier in requests
        ):
            requests.popleft()
            requests.append(expected)
            return False
        del self.by_unit[expected.unit]
        return True

    def record_late(self, unit: int, now_ns: int, *, was_awaited: bool) -> None:
        """Record a response that belongs to no pending request."""
        if requests := self.by_unit.get(unit):
            requests.popleft()
        if not was_awaited and unit in self._timeout_ns and now_ns - self._timeout_ns[unit] < _RECENT_NS:
            self._late_ns[unit] = now_ns

    def late_units(self, now_ns: int) -> list[int]:
        """Return the units that have recently responded when the session no longer waited for that."""
        return sorted(unit for unit, late_ns in self._late_ns.items() if now_ns - late_ns < _RECENT_NS)

    def warning(self, now_ns: int) -> str:
        """Return the link's warning about `late_units`, or an empty string."""
        units = ", ".join(f"unit {unit}" for unit in self.late_units(now_ns))
        return units and (
            f"{units} responded long after the timeout, so a response can be mistaken for that of "
            "another request: raise `timeout`"
        )
