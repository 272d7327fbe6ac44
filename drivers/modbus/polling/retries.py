"""Fits the retries of a link's silent devices between its scans, commands, heartbeats and pulses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from drivers.modbus.polling.device_scan import Device, Scan
from drivers.modbus.wire.client import Counters
from gateway.kit.device_health import SharedLinkState
from gateway.pipeline.flow.scans.schedule import ScanSchedule

AFTER_COMMAND_NS: Final = 200_000_000  # the next request of a command or a recipe follows within this time
_BRIEF_MIN_NS: Final = 100_000_000
_BRIEF_RESPONSES: Final = 3  # a brief retry waits this many times as long as the device's slowest response


class Retries:
    """Decides which silent device is retried, and how long its request may hold the line.

    While no gap fits a whole timeout, the silent devices get brief retries too. These replace no whole one,
    so a device that has become slower still returns. The session never takes its late response for another.
    """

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
        self._brief_at_ns: Final = dict.fromkeys(units.values(), 0)  # the last brief retry of each device
        self._rested_ns = 0  # from when the next brief retry may start
        self._strays = 0  # the count of late and damaged responses at the last check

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

        self._check_strays(now_ns)
        if (health := self.line.grant_retry(now_ns, free_until_ns)) is not None:
            self._units[health.name].brief_ns = 0
            return self._units[health.name]
        if self.line.lacks_gap and now_ns >= self._rested_ns and (free_ns := free_until_ns() - now_ns) > 0:
            return self._grant_brief(now_ns, free_ns)
        return None

    def _grant_brief(self, now_ns: int, free_ns: int) -> Device | None:
        """Return the device that has waited longest among those whose brief retry fits into `free_ns`."""
        units, last_ns = self._units.values(), self._brief_at_ns
        # The others count too: they become slow if a converter goes on waiting for the silent device.
        line_ns = max((unit.slowest_ns for unit in units if not unit.health.is_demoted), default=0)
        for unit in sorted((unit for unit in units if unit.health.is_demoted), key=last_ns.__getitem__):
            brief_ns = max(_BRIEF_MIN_NS, line_ns, _BRIEF_RESPONSES * unit.slowest_ns)
            is_due = now_ns >= max(unit.health.due_ns, last_ns[unit] + unit.health.retry_ns)
            # It needs room twice, because a serial line must be quiet for a while after a timeout.
            if is_due and brief_ns < min(free_ns // 2, unit.timeout_ns):
                unit.brief_ns, unit.health.retry_at_ns = brief_ns, 0
                last_ns[unit], self._rested_ns = now_ns, now_ns + 2 * brief_ns
                return unit
        return None

    def _check_strays(self, now_ns: int) -> None:
        """End the brief retries of the devices that may have responded too late, and disturbed the line."""
        strays = self._counters.late + self._counters.garbage + self._counters.check_errors
        if strays != self._strays:
            self._strays = strays
            for unit, at_ns in self._brief_at_ns.items():
                if unit.brief_ns and unit.health.is_demoted and now_ns < at_ns + 2 * unit.timeout_ns:
                    unit.slowest_ns = unit.timeout_ns

    def timeout_ns(self, device: Device, now_ns: int) -> int | None:
        """Return the timeout of a silent device's request if it is sent now, or None if it must wait.

        Heartbeats may leave no gap for a whole timeout, so it is shortened to the gap. After a late response,
        each silent device gets its whole timeout once. One that needs it could otherwise never return.
        """
        if self._late != self._counters.late:
            self._late = self._counters.late
            self._too_slow.update(unit for unit in self._units.values() if unit.health.is_demoted)
        timeout_ns = gap_ns = needed_ns = device.brief_ns or device.timeout_ns
        if any(end_ns < now_ns + timeout_ns for end_ns in self._pulse_ends_ns()):
            return None
        for unit, due_ns in self._beats_ns.items():
            if now_ns < due_ns + unit.heartbeat_ns:  # otherwise it has paused
                gap_ns, needed_ns = min(gap_ns, due_ns - now_ns), min(needed_ns, unit.heartbeat_ns // 2)
        if gap_ns < needed_ns:
            return None
        if device in self._too_slow and not device.brief_ns:
            self._too_slow.remove(device)
            return timeout_ns
        return gap_ns
