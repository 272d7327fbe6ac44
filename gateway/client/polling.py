"""Polls devices through a library, each layout at its own period. A slow device does not delay the others."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

import msgspec

from gateway.aio.link_report import ReportedLink, link_report
from gateway.aio.pump import explain
from gateway.aio.waiting import wait_at_most
from gateway.client.connection import raise_if_cancelled
from gateway.client.device_health import DeviceHealth
from gateway.client.lost_values import STORAGE_CHECK_NS, Losable, LostValues
from gateway.core import quality as q
from gateway.core.batch import Batch, Times
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.quality import Quality
from gateway.core.wire_counts import WireCounts
from gateway.pipeline.flow.schedule import ScanSchedule, on_grid

CONTINUOUS_NS: Final = 1_000_000_000  # delay between scans if no period is configured
NO_COUNTS: Final = WireCounts()


class Reading(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a scan, in the order of the layout's points, like the columns of a `Batch`."""

    values: tuple[Value, ...]
    quality: Quality | tuple[Quality, ...] = q.GOOD
    source_time_ns: Times = None
    reason: str = ""  # human-readable reason for any bad values


class _Scan:
    """The scan state of one layout."""

    def __init__(self, layout: Layout, health: DeviceHealth) -> None:
        self.layout: Final = layout
        self.health: Final = health
        self.reason = ""
        self.is_requested = False  # `read_tags` waits for a scan that has not started yet

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Return a batch that marks all values as bad because the device does not respond."""
        values = (None,) * len(self.layout)
        return Batch(
            layout=self.layout, values=values, quality=q.BAD | q.COMM_LOST,
            received_ns=received_ns, monotonic_ns=monotonic_ns,
        )  # fmt: skip


class Polling:
    """Polls the devices of one link.

    `run` does the polling; `devices` and the counters feed the link report.
    """

    def __init__(
        self,
        periods: Mapping[Layout, int],
        read: Callable[[Layout], Awaitable[Reading]],
        *,
        sink: Sink,
        clock: Clock,
        devices: Mapping[str, DeviceHealth],
        losses: tuple[type[Exception], ...] = (),
    ) -> None:
        """`periods` are in ns, 0 for none. `read(layout)` reads the device, one request at a time per device.

        `losses` are the exceptions from `read` that mean no response, besides `OSError` and `LinkError`.
        """
        self.devices: Final = dict(devices)
        self.points_read = 0
        self.paused_scans = 0
        self._periods: Final = {_Scan(layout, devices[layout.device]): ns for layout, ns in periods.items()}
        self._read: Final = read
        self._sink: Final = sink
        self._clock: Final = clock
        self._losses: Final[tuple[type[Exception], ...]] = (OSError, LinkError, *losses)
        self._lost: Final = LostValues(sink, clock)
        self._schedule: ScanSchedule[_Scan] = ScanSchedule()
        self._tasks = asyncio.TaskGroup()
        self._changed: Final = asyncio.Event()  # set when the next deadline may have changed

    async def run(self) -> None:
        """Poll until cancelled."""
        now_ns = self._clock.monotonic_ns()
        self._schedule = ScanSchedule()
        for scan, every_ns in self._periods.items():
            self._schedule.add(scan, group=scan.layout.device, every_ns=every_ns, first_ns=on_grid(now_ns))
        self._tasks = asyncio.TaskGroup()
        async with self._tasks:
            while True:
                now_ns = self._clock.monotonic_ns()
                self._start(self._schedule.due(now_ns))
                self._lost.on_deadline(now_ns)
                self._changed.clear()
                times = self._schedule.deadline_ns(), self._lost.deadline_ns
                next_ns = min([at_ns for at_ns in times if at_ns is not None], default=None)
                await wait_at_most(None if next_ns is None else max(0, next_ns - now_ns) / 1e9, self._changed)

    def read_now(self, device: str = "") -> None:
        """Scan `device`, or all devices, immediately, for example after a reconnect."""
        for entry in self._schedule.entries():
            if device in {"", entry.key.health.name}:
                entry.key.health.asked_again_ns = 0
                self._start(self._schedule.scan_now(entry.key))

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Scan the layouts that contain `tags`, after any scan in progress. Implements `TagReader`."""
        for entry in self._schedule.entries():
            scan = entry.key
            if scan.layout.device == device and not scan.layout.index.keys().isdisjoint(tags):
                scan.is_requested = True
                self._start(self._schedule.scan_now(scan))

    def lose(self, device: Losable) -> None:
        """Mark a device's unsolicited values as lost, such as those of an `EventBatcher` on the same link."""
        self._lost.expect(device, self._clock.monotonic_ns())
        self._changed.set()

    def heard(self, device: Losable) -> None:
        """Record that the device is sending unsolicited values again."""
        self._lost.heard(device)

    def report(self, link: ReportedLink, wire: WireCounts = NO_COUNTS) -> LinkReport:
        """Build the result of `LinkDriver.report`. `link` is a `ClientConnection` or a `LocalLink`."""
        devices = self.devices.values()
        return link_report(
            link, wire, devices, points_read=self.points_read, paused_scans=self.paused_scans,
            overruns=self._overruns,
        )  # fmt: skip

    # Helpers

    def _overruns(self) -> Mapping[str, int]:
        """Return, by device, the number of scans skipped because the previous one was still running."""
        counts: Counter[str] = Counter()
        for entry in self._schedule.entries():
            counts[entry.key.layout.device] += entry.overruns
        return counts

    def _start(self, due: list[_Scan]) -> None:
        now_ns = self._clock.monotonic_ns()
        while due:
            scan = due.pop()
            if self._sink.is_blocked():
                self.paused_scans += 1
                due += self._schedule.done(scan, now_ns, again_ns=now_ns + STORAGE_CHECK_NS)
            elif scan.health.is_left_alone(now_ns):
                due += self._schedule.done(scan, now_ns, again_ns=scan.health.asked_again_ns)
            else:
                self._tasks.create_task(self._scan(scan))
        self._changed.set()

    async def _scan(self, scan: _Scan) -> None:
        started_ns, again_ns = self._clock.monotonic_ns(), None
        scan.is_requested = False
        try:
            reading = await self._read(scan.layout)
        except self._losses as error:
            self._fail(scan, explain(error), started_ns)
        else:
            if self._sink.is_blocked():  # storage became blocked during the read
                self.paused_scans += 1
                again_ns = self._clock.monotonic_ns() + STORAGE_CHECK_NS
            else:
                self._accept_reading(scan, reading)
        raise_if_cancelled()
        defer_ns = max(CONTINUOUS_NS, self._sink.pause_ns())
        now_ns = self._clock.monotonic_ns()
        self._start(self._schedule.done(scan, now_ns, defer_ns=defer_ns, again_ns=again_ns))
        if scan.is_requested:
            self._start(self._schedule.scan_now(scan))

    def _fail(self, scan: _Scan, reason: str, started_ns: int) -> None:
        """Mark a failed scan's values as lost, or all of the device's values after too many failures."""
        now_ns = self._clock.monotonic_ns()
        is_demoted = scan.health.failed(reason, now_ns, sent_ns=started_ns)
        for other in self._periods:
            if other is scan or (is_demoted and other.health is scan.health):
                self._lost.expect(other, now_ns)

    def _accept_reading(self, scan: _Scan, reading: Reading) -> None:
        health, scan.reason = scan.health, reading.reason
        others = [other for other in self._periods if other.health is health and other is not scan]
        has_recovered = health.answered()
        health.reason = scan.reason or next((other.reason for other in others if other.reason), "")
        health.scan_count += 1
        self.points_read += len(reading.values)
        self._lost.heard(scan)
        batch = Batch(
            layout=scan.layout, values=reading.values, quality=reading.quality,
            source_time_ns=reading.source_time_ns,
            received_ns=self._clock.wall_ns(), monotonic_ns=self._clock.monotonic_ns(),
        )  # fmt: skip
        self._sink.put(batch)
        if has_recovered:
            for other in others:
                self._start(self._schedule.scan_now(other))
