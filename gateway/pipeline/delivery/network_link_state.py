"""Classifies how well an uplink's line carries its traffic, with hysteresis."""

from __future__ import annotations

import enum
from typing import Final

from gateway.core.clock import NS_PER_S

WORSE_AFTER_NS: Final = 10 * NS_PER_S
BETTER_AFTER_NS: Final = 60 * NS_PER_S
# throttling hides a link's capacity, so the full rate is retried after this time
RETRY_AFTER_NS: Final = 300 * NS_PER_S
RETRY_AFTER_NS_MAX: Final = 3600 * NS_PER_S


class NetworkLinkState(enum.Enum):
    """The state of the line to one receiver."""

    GOOD = "good"  # carries the traffic with spare capacity
    LIMITED = "limited"  # barely carries the traffic
    BAD = "bad"  # too slow for the traffic, so values queue up
    OFFLINE = "offline"

    @property
    def is_slow(self) -> bool:
        """Whether the rules' `on_slow_line` settings apply."""
        return self in {NetworkLinkState.LIMITED, NetworkLinkState.BAD}


_ORDER: Final = (NetworkLinkState.GOOD, NetworkLinkState.LIMITED, NetworkLinkState.BAD)
_LIMITS: Final = {  # utilisation thresholds for LIMITED and BAD, by current state
    NetworkLinkState.GOOD: (0.8, 1.1),
    NetworkLinkState.LIMITED: (0.5, 1.1),
    NetworkLinkState.BAD: (0.5, 0.8),
}


class NetworkLinkClassifier:
    """Determines the line state of one uplink."""

    def __init__(self) -> None:
        self._state = NetworkLinkState.GOOD  # the state while the link is up
        self._demand = 0.0  # demand in bytes per second, before throttling
        self._worse = False  # whether the pending change is to a worse state
        self._since_ns: int | None = None
        self._try_ns = 0
        self._try_after_ns = RETRY_AFTER_NS
        self._good_ns = 0  # when the state last became GOOD

    def update(
        self, *, is_up: bool, carries: float, is_exact: bool, is_full: bool, need: float, now_ns: int
    ) -> NetworkLinkState:
        """Update and return the link state. Called every second.

        `carries` is the link's throughput and `need` the rate of new values, both in bytes per second.
        `is_exact` means that the link has been saturated, so `carries` is its capacity. `is_full` means that
        it is saturated now.
        """
        if not is_up:
            self._since_ns = None
            return NetworkLinkState.OFFLINE
        is_good = self._state is NetworkLinkState.GOOD
        target_state = self._target_state(carries, need, now_ns, is_sure=is_exact if is_good else is_full)
        if target_state is self._state:
            self._since_ns = None
            return self._state
        is_worse = _ORDER.index(target_state) > _ORDER.index(self._state)
        if self._since_ns is None or is_worse is not self._worse:
            self._since_ns, self._worse = now_ns, is_worse
        if now_ns - self._since_ns >= (WORSE_AFTER_NS if is_worse else BETTER_AFTER_NS):
            self._change(target_state, now_ns)
        return self._state

    def _target_state(self, carries: float, need: float, now_ns: int, *, is_sure: bool) -> NetworkLinkState:
        is_good = self._state is NetworkLinkState.GOOD
        self._demand = need if is_good else max(self._demand, need)
        if not carries:
            return self._state
        share = self._demand / carries
        limited, bad = _LIMITS[self._state]
        if is_sure:
            return (
                NetworkLinkState.BAD
                if share > bad
                else NetworkLinkState.LIMITED
                if share > limited
                else NetworkLinkState.GOOD
            )
        # the link is not saturated, so nothing is queued
        if is_good or share < limited or now_ns >= self._try_ns:
            return NetworkLinkState.GOOD
        return self._state

    def _change(self, state: NetworkLinkState, now_ns: int) -> None:
        if self._state is NetworkLinkState.GOOD:
            was_tried = now_ns - self._good_ns < self._try_after_ns and self._good_ns > 0
            self._try_after_ns = (
                min(RETRY_AFTER_NS_MAX, 2 * self._try_after_ns) if was_tried else RETRY_AFTER_NS
            )
            self._try_ns = now_ns + self._try_after_ns
        elif state is NetworkLinkState.GOOD:
            self._good_ns = now_ns
        self._state, self._since_ns = state, None
