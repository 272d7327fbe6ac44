"""Reports an overloaded Modbus link like the polling kit does, at no cost to punctual scans."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from drivers.modbus.polling.device_scan import Scan
from drivers.modbus.wire.client import Counters
from gateway.kit.line_watch import LineWatch


class LinkLoad:
    """A link as the single `Line` of a `LineWatch`. It is notified only of scans that are or were late."""

    def __init__(self, name: str, counters: Counters, devices: Iterable[str], now_ns: int) -> None:
        self.name: Final = name
        self.created_ns: Final = now_ns
        self._counters: Final = counters
        lines = dict.fromkeys(devices, self)
        self._watch: Final = LineWatch(lambda: lines)
        self._timeouts: Final[dict[Scan, int]] = {}  # the link's count when a scan started
        self.warning: Final = self._watch.warning

    def busy_ns(self, now_ns: int) -> int:
        """Return the total time during which a request awaited its response."""
        return self._counters.busy_until(now_ns)

    def scan_started(self, scan: Scan, now_ns: int) -> None:
        """Record the start of a scan that was late last time."""
        self._timeouts[scan] = self._counters.timeouts
        self._watch.scan_started(scan.layout, now_ns)

    def scan_ended(self, scan: Scan, now_ns: int) -> None:
        """Record the end of a scan. A delay that timeouts explain is no overload."""
        timeouts = self._counters.timeouts - self._timeouts.pop(scan, self._counters.timeouts)
        scan.is_late = not scan.aborted and scan.took_ns - timeouts * scan.device.timeout_ns > scan.every_ns
        took_ns = scan.took_ns if scan.is_late else 0
        self._watch.scan_ended(scan.layout, now_ns, took_ns=took_ns, every_ns=scan.every_ns)
