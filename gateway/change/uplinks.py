"""Monitors the deliveries of the uplinks after a change."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from typing import Final

from gateway.change.baseline import Baseline
from gateway.change.findings import Finding
from gateway.change.snapshot import GatewaySnapshot

# longest time that a previously busy uplink may go without an acknowledgement while values change
QUIET_S_MAX: Final = 30.0


class UplinkComparison:
    """Checks that each uplink that delivered values before a change is connected and delivers again."""

    def __init__(self, before: Baseline) -> None:
        self.before = before
        self._acknowledged: Final[dict[str, int]] = {}
        self._acknowledged_s: Final[dict[str, float]] = {}  # when each count last increased
        self._first_s = math.inf  # the time of the first snapshot

    def observe(self, now_s: float, now: GatewaySnapshot) -> None:
        """Record a snapshot."""
        self._first_s = min(self._first_s, now_s)
        for name, uplink in now.uplinks.items():
            if uplink.acknowledged > self._acknowledged.get(name, uplink.acknowledged):
                self._acknowledged_s[name] = now_s
            self._acknowledged[name] = uplink.acknowledged

    def findings(self, now_s: float, now: GatewaySnapshot, waived: Collection[str]) -> Iterator[Finding]:
        """Yield the uplinks that are worse than before."""
        for name, was_busy in self._uplinks_to_check(now, waived):
            uplink, subject = now.uplinks[name], f"uplink {name}"
            is_stuck = was_busy and self._is_quiet(name, now, now_s - QUIET_S_MAX)
            is_new_run = now.run != self.before.run  # each start sends all values once
            if uplink.trouble:
                yield Finding((subject,), f"{subject} is not connected: {uplink.trouble}")
            elif is_stuck or (is_new_run and not uplink.acknowledged and not now.is_standby):
                is_early = now_s - self._first_s < QUIET_S_MAX
                text = "has not delivered a value yet" if is_early else "is not delivering values"
                yield Finding((subject,), f"{subject} {text}", is_early)

    def pending_checks(
        self, since_s: float, now: GatewaySnapshot, waived: Collection[str]
    ) -> Iterator[Finding]:
        """Yield the busy uplinks that have had no acknowledgement since that time."""
        for name, was_busy in self._uplinks_to_check(now, waived):
            if was_busy and self._is_quiet(name, now, since_s):
                yield Finding((f"uplink {name}",), f"uplink {name} has not delivered a value yet")

    def _is_quiet(self, name: str, now: GatewaySnapshot, since_s: float) -> bool:
        has_work = not now.is_standby and (now.has_changes or now.uplinks[name].backlog > 0)
        return has_work and self._acknowledged_s.get(name, -math.inf) < since_s

    def _uplinks_to_check(self, now: GatewaySnapshot, waived: Collection[str]) -> Iterator[tuple[str, bool]]:
        """Yield each uplink to check, and whether it was busy.

        A new uplink that replaces a delivering one must deliver too.
        """
        before = self.before
        removed = before.delivering.difference(now.uplinks)
        for name in sorted(now.uplinks):
            if f"uplink {name}" in waived:
                continue
            if name in before.delivering:
                yield name, name in before.busy
            elif removed and name not in before.uplinks:
                yield name, removed <= before.busy
