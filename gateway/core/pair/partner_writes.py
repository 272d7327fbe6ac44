"""The time after a takeover in which the former active gateway's kernel can still resend a write."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from typing import Final

from gateway.core.clock import Clock


class PartnerWrites:
    """Tells how long a new write must wait, so that an older one of the partner cannot overtake it.

    Both gateways have the same links, so this one knows after which time the partner's attempts expire.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._stopped_ns: int | None = None  # the partner has started no write since this monotonic time
        self._timeouts_ns: Callable[[], Mapping[str, int]] = dict

    def use_timeouts(self, timeouts_ns: Callable[[], Mapping[str, int]]) -> None:
        """Set the function that returns each device's write timeout. It is called at most once."""
        self._timeouts_ns = cache(timeouts_ns)

    def expect(self) -> None:
        """Record that the partner has lost the role, and may have left writes unfinished."""
        self._stopped_ns = self._clock.monotonic_ns()

    def wait_ns(self, device: str) -> int:
        """Return the time until those to a device have expired; to any device, if this one is unknown."""
        if self._stopped_ns is None:
            return 0
        timeouts_ns = self._timeouts_ns()
        timeout_ns = timeouts_ns[device] if device in timeouts_ns else max(timeouts_ns.values(), default=0)
        return max(0, self._stopped_ns + timeout_ns - self._clock.monotonic_ns())
