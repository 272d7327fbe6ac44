"""Fits the retries of a link's silent devices between its scans, commands, heartbeats and pulses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from drivers.modbus.polling.device_scan import Device, Scan
from drivers.modbus.wire.client import Counters
from gateway.kit.device_health import SharedLinkState
from gateway.pipeline.flow.scans.schedule import ScanSchedule

AFTER_COMMAND_NS: Final = 200_000_000  # the next request of a command or a recipe follows within this time


class Retries:
    """Decides which silent device is retried, and how long its request may hold the line."""

    def __init__(
        self, units: Mapping[str, Device], counters: Counters, pulse_ends_ns: Callable[[], list[int]]
    ) -> None:
        self.line: Final = next((unit.health.line for unit in units.values()), SharedLinkState())
        self.command_ns = 0  # when the last request of a command ended
        self._units: Final = units
        self._counters: Final = counters
        self._pulse_ends_ns: Final = pulse_ends_ns
        self._beats_ns: Final[dict[Device, int]] = {}  # when the next heartbeat of each device is due
        self._late = 0  # the count of late responses at the last retry
        self._too_slow: Final[set[Device]] = set()  # these may have missed a shortened timeout

    def record_heartbeat(self, device: str, now_ns: int) -> None:
        """Record a heartbeat, so that the line is free for the next one."""
        if (unit := self._units.get(device)) is not None:
            self._beats_ns[unit] = now_ns + unit.heartbeat_ns

    def grant(self, now_ns: int, schedule: ScanSchedule[Scan], *, is_idle: bool) -> Device | None:
        """Return the device whose scans are to run now, if any."""

        def free_until_ns() -> int:
            if not is_idle or now_ns < self.command_ns + AFTER_COMMAND_NS:
                return 0
            return schedule.free_until_ns(
                lambda scan: None if scan.device.health.is_demoted else scan.took_ns
            )

        health = self.line.grant_retry(now_ns, free_until_ns)
        return None if health is None else self._units[health.name]

    def timeout_ns(self, device: Device, now_ns: int) -> int | None:
        """Return the timeout of a silent device's request if it is sent now, or None if it must wait.

        Heartbeats may leave no gap for a whole timeout, so it is shortened to the gap. After a late response,
        each silent device gets its whole timeout once. One that needs it could otherwise never return.
        """
        if self._late != self._counters.late:
            self._late = self._counters.late
            self._too_slow.update(unit for unit in self._units.values() if unit.health.is_demoted)
        timeout_ns = gap_ns = needed_ns = device.timeout_ns
        if any(end_ns < now_ns + timeout_ns for end_ns in self._pulse_ends_ns()):
            return None
        for unit, due_ns in self._beats_ns.items():
            if now_ns < due_ns + unit.heartbeat_ns:  # otherwise it has paused
                gap_ns, needed_ns = min(gap_ns, due_ns - now_ns), min(needed_ns, unit.heartbeat_ns // 2)
        if gap_ns < needed_ns:
            return None
        if device in self._too_slow:
            self._too_slow.remove(device)
            return timeout_ns
        return gap_ns
