"""Polls devices through a library, each layout at its own period. A slow device does not delay the others."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.link_report import ReportedLink, link_report
from gateway.aio.tasks.cancellation import is_cancelling
from gateway.aio.tasks.waiting import wait_or_set
from gateway.aio.transport.error_text import explain
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport
from gateway.core.errors import AccessRejectedError, LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.values.limit import Limit
from gateway.kit.connection import raise_if_cancelled
from gateway.kit.device_health import DeviceHealth, SharedLinkState
from gateway.kit.line_queue import URGENCY, Urgency
from gateway.kit.line_watch import Lines, LineWatch
from gateway.kit.lost_values import STORAGE_CHECK_NS, Losable, LostValues
from gateway.kit.reading import OnReading, Reading
from gateway.kit.responses import PolledLayout, Responses
from gateway.kit.writes.read_back import ReadBack
from gateway.pipeline.flow.scans.schedule import ScanSchedule, on_grid, scan_origin_ns

__all__ = ["CONTINUOUS_NS", "NO_COUNTS", "OnReading", "Polling", "Reading", "ScanRequests"]

CONTINUOUS_NS: Final = 1_000_000_000  # delay between scans if no period is configured
NO_COUNTS: Final = WireCounts()

ScanRequests: TypeAlias = Callable[[Layout, tuple[int, ...] | None, OnReading], Awaitable[None]]


class _ByRequest(msgspec.Struct, frozen=True):
    """Distinguishes the function of `Polling.of_requests` from one that returns a whole scan."""

    scan: ScanRequests


class Polling:
    """Polls the devices of one link.

    `run` does the polling; `devices` and the counters feed the link report.
    """

    def __init__(
        self,
        periods: Mapping[Layout, int],
        read: Callable[[Layout], Awaitable[Reading]] | _ByRequest,
        *,
        sink: Sink,
        clock: Clock,
        devices: Mapping[str, DeviceHealth],
        losses: tuple[type[Exception], ...] = (),
        lines: Lines = lambda: {},
        limits: Mapping[Layout, Mapping[int, Limit]] | None = None,
    ) -> None:
        """`periods` are in ns, 0 for none. `read(layout)` reads the device, one request at a time per device.

        `losses` are the exceptions from `read` that mean no response, besides `OSError` and `LinkError`.
        `lines()` returns the line of each device that has one. `limits` are the ranges to apply, by column.
        """
        self.devices: Final = dict(devices)
        self.points_read = 0
        self.paused_scans = 0
        self._layouts: Final = {
            layout: PolledLayout(layout, ns, devices[layout.device], limits.get(layout) if limits else None)
            for layout, ns in periods.items()
        }
        self.watches: Final = {layout: polled.watches for layout, polled in self._layouts.items()}
        self._by_device: Final[dict[str, list[PolledLayout]]] = {}
        for layout, polled in self._layouts.items():
            self._by_device.setdefault(layout.device, []).append(polled)
        self._lines: Final = LineWatch(lines)
        self._shared: Final = tuple(dict.fromkeys(one.line for one in devices.values() if one.line.devices))
        self._halted: Final[dict[str, str]] = {}  # reasons by device, or under "" for all devices
        self._overdue: Final[list[Responses]] = []  # reads whose timers have expired
        self._is_running = self._is_link_lost = False
        self._read: Final = read
        self._sink: Final = sink
        self._clock: Final = clock
        self._losses: Final[tuple[type[Exception], ...]] = (OSError, LinkError, *losses)
        self._lost: Final = LostValues(sink, clock)
        self._schedule: ScanSchedule[PolledLayout] = ScanSchedule()
        self._tasks = asyncio.TaskGroup()
        self._changed: Final = asyncio.Event()  # set when the next deadline may have changed
        self._next_scan_ns: int | None = None  # the schedule's deadline for which `run` waits

    @classmethod
    def of_requests(
        cls,
        periods: Mapping[Layout, int],
        scan: ScanRequests,
        *,
        sink: Sink,
        clock: Clock,
        devices: Mapping[str, DeviceHealth],
        losses: tuple[type[Exception], ...] = (),
        lines: Lines = lambda: {},
        limits: Mapping[Layout, Mapping[int, Limit]] | None = None,
    ) -> Polling:
        """Poll with `scan(layout, columns, take)`, which calls `take(reading)` for each response.

        `columns` is None for a scan. Otherwise only these are read, possibly while a scan is in progress.
        """
        return cls(
            periods, _ByRequest(scan), sink=sink, clock=clock, devices=devices, losses=losses, lines=lines,
            limits=limits,
        )  # fmt: skip

    async def run(self) -> None:
        """Poll until cancelled."""
        first_ns = on_grid(self._clock.monotonic_ns())
        self._schedule, slot_ns = ScanSchedule(), scan_origin_ns(self._sink, first_ns)
        for layout, polled in self._layouts.items():
            polled.named = None
            self._schedule.add(
                polled, group=layout.device, every_ns=polled.every_ns, first_ns=first_ns, slot_ns=slot_ns
            )
        self._tasks = asyncio.TaskGroup()
        async with self._tasks:
            self._is_running = True
            try:
                while True:
                    await wait_or_set(self._on_deadline(), self._changed)
            finally:
                self._is_running = False

    def read_now(self, device: str = "") -> None:
        """Scan `device`, or all devices, immediately, for example after a reconnect."""
        for polled in self._layouts_of(device):
            polled.health.retry_at_ns = 0
            self._scan_now(polled)

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Read `tags` ahead of waiting scans. Implements `TagReader`.

        Without `of_requests`, their layouts are scanned, after any scan in progress.
        """
        for polled in self._layouts_of(device):
            index = polled.layout.index
            if columns := {index[tag] for tag in tags if tag in index}:
                self._request(polled, columns)

    def scan_again(self, layout: Layout) -> None:
        """Scan a layout now, or after its scan in progress. Implements `ScanRepeater`."""
        if (polled := self._layouts.get(layout)) is not None:
            polled.is_requested = True
            self._scan_now(polled)

    def read_back(
        self, layout: Layout, column: int, expected: Value, *, within_ns: int, is_exact: bool = False
    ) -> ReadBack:
        """Return the result of `DeviceCommands.read_back` for a polled tag."""
        polled = self._layouts[layout]

        def request() -> None:
            polled.health.retry_at_ns = 0  # the device has just confirmed a write
            self._request(polled, {column})

        return ReadBack(
            watches=polled.watches, column=column, expected=expected, within_ns=within_ns, ask=request,
            is_exact=is_exact,
        )  # fmt: skip

    def link_lost(self, reason: str) -> None:
        """Mark the values of all devices as lost. Scans continue, and a response to one ends the loss."""
        if self._is_link_lost:
            return
        self._is_link_lost = True
        for polled in self._layouts.values():
            for read in tuple(polled.reads):
                read.close()
                if read.taken:
                    read.lose_unread()
                    self._publish(read)
            self._lose_layout(polled)
        now_ns = self._clock.monotonic_ns()
        for device in self._by_device:
            self.devices[device].record_failure(reason, now_ns)
        self._lost.on_deadline(now_ns)

    def link_up(self) -> None:
        """Scan all devices immediately if the link was lost."""
        if self._is_link_lost:
            self._is_link_lost = False
            for polled in self._layouts.values():
                polled.is_requested |= not polled.reads  # a scan from before the loss may not have ended
            self.read_now()

    def set_mode(self, device: str, halted_reason: str) -> None:
        """Set why the program of `device` ("" for all) is not running, or "" if it runs.

        A halted controller still responds, with its last values, so these are `uncertain/stale`.
        """
        if halted_reason != self._halted.get(device, ""):
            self._halted[device] = halted_reason
            for polled in self._layouts_of(device):
                polled.is_requested |= any(read.taken for read in polled.reads)
                if not polled.health.consecutive_failures:
                    self._update_reason(polled.health)
            self.read_now(device)

    def lose(self, device: Losable) -> None:
        """Mark a device's unsolicited values as lost, such as those of an `EventBatcher` on the same link."""
        self._lost.expect(device, self._clock.monotonic_ns())
        self._changed.set()

    def cancel_loss(self, device: Losable) -> None:
        """Record that the device is sending unsolicited values again."""
        self._lost.cancel_loss(device)

    def report(self, link: ReportedLink, wire: WireCounts = NO_COUNTS) -> LinkReport:
        """Build the result of `LinkDriver.report`. `link` is a `ClientConnection` or a `LocalLink`."""
        devices = self.devices.values()
        report = link_report(
            link, wire, devices, points_read=self.points_read, paused_scans=self.paused_scans,
            overruns=self._overruns,
        )  # fmt: skip
        loads = self._lines.loads(self._clock.monotonic_ns())
        halted = {device: reason for device, reason in self._halted.items() if reason}
        return msgspec.structs.replace(report, warning=self._lines.warning(), counters=loads, halted=halted)

    # Scheduling

    def _layouts_of(self, device: str) -> Collection[PolledLayout]:
        return self._by_device.get(device, ()) if device else self._layouts.values()

    def _on_deadline(self) -> float | None:
        """Do everything that is due, and return the seconds until the next deadline."""
        while self._overdue:
            if (read := self._overdue.pop()).timer is not None:
                self._publish(read)
        now_ns = self._clock.monotonic_ns()
        self._start(self._schedule.due(now_ns))
        for line in self._shared:
            if (health := line.grant_retry(now_ns, partial(self._free_until_ns, line))) is not None:
                self.read_now(health.name)
        self._lost.on_deadline(now_ns)
        self._changed.clear()
        self._next_scan_ns = self._schedule.deadline_ns()
        deadlines = (self._next_scan_ns, self._lost.deadline_ns, *(line.deadline_ns for line in self._shared))
        times = [at_ns for at_ns in deadlines if at_ns is not None]
        return max(0, min(times) - now_ns) / 1e9 if times else None

    def _free_until_ns(self, line: SharedLinkState) -> int:
        return self._schedule.free_until_ns(
            lambda polled: (
                polled.took_ns if polled.health.line is line and not polled.health.is_demoted else None
            )
        )

    def _scan_now(self, polled: PolledLayout) -> None:
        if self._is_running:
            self._start(self._schedule.scan_now(polled))

    def _request(self, polled: PolledLayout, columns: set[int]) -> None:
        if not isinstance(self._read, _ByRequest):
            self.scan_again(polled.layout)
        elif polled.named is not None:
            polled.named |= columns
        elif self._is_running:
            polled.named = columns
            self._tasks.create_task(self._read_named(polled))

    def _overruns(self) -> Mapping[str, int]:
        """Return, by device, the number of scans skipped because the previous one was still running."""
        counts: Counter[str] = Counter()
        for entry in self._schedule.entries():
            counts[entry.key.layout.device] += entry.overruns
        return counts

    def _start(self, due: list[PolledLayout]) -> None:
        now_ns = self._clock.monotonic_ns()
        while due:
            scan = due.pop()
            if self._sink.is_blocked():
                self.paused_scans += 1
                due += self._schedule.done(scan, now_ns, again_ns=now_ns + STORAGE_CHECK_NS)
            elif scan.health.is_backing_off(now_ns):
                due += self._schedule.done(scan, now_ns, again_ns=scan.health.retry_at_ns)
            else:
                self._tasks.create_task(self._scan(scan))
        if self._schedule.deadline_ns() != self._next_scan_ns:
            self._changed.set()

    async def _scan(self, polled: PolledLayout) -> None:
        URGENCY.set(Urgency.SCAN)  # a command may have started this task
        polled.is_requested = False
        read = Responses(polled, None, self._clock)
        self._lines.scan_started(polled.layout, read.started_ns)
        has_succeeded = await self._perform(read)
        now_ns = self._clock.monotonic_ns()
        took_ns = polled.took_ns = now_ns - read.started_ns if has_succeeded else 0
        self._lines.scan_ended(polled.layout, now_ns, took_ns=took_ns, every_ns=polled.every_ns)
        self.paused_scans += read.is_paused
        polled.health.scan_count += has_succeeded and not read.is_paused
        again_ns = now_ns + STORAGE_CHECK_NS if read.is_paused else None
        if polled.every_ns and not (has_succeeded or read.is_rejected or polled.health.has_battery):
            again_ns = again_ns or now_ns + polled.health.retry_ns  # its next slot may be hours away
        defer_ns = max(CONTINUOUS_NS, self._sink.pause_ns())
        self._start(self._schedule.done(polled, now_ns, defer_ns=defer_ns, again_ns=again_ns))
        if polled.is_requested:
            self._scan_now(polled)

    async def _read_named(self, polled: PolledLayout) -> None:
        URGENCY.set(Urgency.NAMED_READ)
        while polled.named and not polled.health.is_backing_off(self._clock.monotonic_ns()):
            read = Responses(polled, tuple(sorted(polled.named)), self._clock)
            polled.named = set()
            await self._perform(read)
            if read.is_paused:
                self._scan_now(polled)  # which is retried until storage accepts values
        polled.named = None

    # Responses

    async def _perform(self, read: Responses) -> bool:
        """Call the driver and pass on its values. Return whether the read succeeded."""
        polled, failure = read.polled, None
        try:
            if isinstance(self._read, _ByRequest):
                await self._read.scan(polled.layout, read.columns, partial(self._take, read))
            else:
                self._take(read, await self._read(polled.layout))
        except self._losses as error:
            failure, read.is_rejected = explain(error), isinstance(error, AccessRejectedError)
        except (asyncio.CancelledError, SystemExit) as error:
            failure = f"the driver raised {type(error).__name__}"  # unless `raise_if_cancelled` raises
            if read.has_published and is_cancelling():  # the link stops during a long scan
                self._publish(read)
        finally:
            was_lost = read.is_closed  # by `link_lost`
            read.close()
        raise_if_cancelled()
        if was_lost:
            return False
        if failure is not None:
            self._fail(read, failure)
            return False
        if read.columns is None:
            polled.reason = read.reason
        self._on_response(polled)
        self._update_reason(polled.health)
        self._publish(read)
        return True

    def _take(self, read: Responses, reading: Reading) -> None:
        if read.is_closed:
            return
        now_ns = self._clock.monotonic_ns()
        if read.due_ns is not None and now_ns > read.due_ns:
            self._publish(read)
        self._on_response(read.polled)
        self.points_read += len(reading.values)
        read.add(reading.as_stale() if self._halted and self._halt(read.polled.health) else reading, now_ns)
        if read.timer is None and read.missing > 0 and read.due_ns is not None:
            delay_s = (read.due_ns - now_ns) / 1e9
            read.timer = asyncio.get_running_loop().call_later(delay_s, self._on_overdue, read)
            # The device responds, so its other classes can take turns without multiplying timeouts.
            if read.columns is None and (due := self._schedule.share(read.polled)):
                self._start(due)

    def _on_overdue(self, read: Responses) -> None:
        self._overdue.append(read)  # for `run`, where an error of the sink stops the driver
        self._changed.set()

    def _on_response(self, polled: PolledLayout) -> None:
        if polled.health.record_response():
            self._update_reason(polled.health)
            self.read_now(polled.layout.device)
            self._changed.set()  # its line retries the next device
        if self._is_link_lost:
            self.link_up()

    def _halt(self, health: DeviceHealth) -> str:
        return self._halted.get("") or self._halted.get(health.name, "")

    def _update_reason(self, health: DeviceHealth) -> None:
        reasons = [polled.reason for polled in self._by_device[health.name] if polled.reason]
        health.reason = self._halt(health) or (reasons[0] if reasons else "")

    def _publish(self, read: Responses) -> None:
        polled = read.polled
        if polled.is_lost:  # a loss that full storage has delayed must not be cancelled by a few columns
            self._lose_layout(polled)
            self._lost.on_deadline(self._clock.monotonic_ns())
        if (batch := read.batch()) is None:
            return
        # Without its first part, a scan could be taken for the rest of an earlier one.
        if self._sink.is_blocked() or (read.is_paused and not read.has_published):
            read.is_paused = True
            return
        if polled.is_lost:
            polled.is_lost = False
            self._lost.cancel_loss(polled)
        read.has_published = True
        self._sink.put(batch)

    def _fail(self, read: Responses, reason: str) -> None:
        """Mark the values that were not read as lost, or all of the device's after too many failures."""
        polled = read.polled
        if read.taken or (read.columns is not None and not polled.is_lost):
            read.lose_unread()
            self._publish(read)
        else:
            self._lose_layout(polled)
        now_ns = self._clock.monotonic_ns()
        if polled.health.record_failure(
            reason, now_ns, sent_ns=read.started_ns, is_rejection=read.is_rejected
        ):
            for other in self._by_device[polled.layout.device]:
                self._lose_layout(other)
        self._lost.on_deadline(self._clock.monotonic_ns())

    def _lose_layout(self, polled: PolledLayout) -> None:
        for read in () if polled.is_lost else tuple(polled.reads):
            self._publish(read)  # earlier responses must not follow the loss
        polled.is_lost = True
        self.lose(polled)
