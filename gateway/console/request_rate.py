"""So many requests a second from one address: a script in a loop costs others nothing."""

from __future__ import annotations

from typing import Final

from gateway.api.management.attempts import network_of

PER_S: Final = 200.0
AT_ONCE: Final = 2000.0  # after a while without any
ADDRESSES_MAX: Final = 1000  # the one that was quiet the longest is forgotten


class RequestRate:
    """Time is an argument: running time, in s."""

    def __init__(self) -> None:
        self._left: Final[dict[str, tuple[float, float]]] = {}  # requests, and when that was

    def takes(self, peer: str, now_s: float) -> bool:
        """Whether one more is answered."""
        address = network_of(peer)
        left, at_s = self._left.pop(address, (AT_ONCE, now_s))
        left = min(AT_ONCE, left + (now_s - at_s) * PER_S)
        if len(self._left) >= ADDRESSES_MAX:
            del self._left[next(iter(self._left))]
        self._left[address] = left - 1 if left >= 1 else left, now_s
        return left >= 1
