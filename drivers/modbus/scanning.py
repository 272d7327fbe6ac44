"""Runs the scans of one link: starts them on schedule, delivers their batches and
catches up after outages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from drivers.modbus.device_scan import BUSY_WAIT_NS, REFUSED_KNOWN_NS, Device, ReadJob, Scan, Verdict
from drivers.modbus.heartbeat import stale
from drivers.modbus.identify import IdentityInquiry
from drivers.modbus.request_queue import HURRIED_WAIT_NS, Link, RequestQueue
from drivers.modbus.wire.client import Event
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.client.held_back import LOOK_NS
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.pipeline.flow.schedule import ScanSchedule, on_grid

_LOST_WAIT_NS: Final = 1_000_000_000  # retry delay for a device that is lost but not yet demoted
# interval at which a skipped scan checks whether its link is known to be down
_DOWN_WAIT_NS: Final = 500_000_000


class Scanning:
    """Runs a link's scans. The driver passes it responses and calls `start(schedule.due(now))` when due."""

    def __init__(
        self,
        scans: Mapping[Layout, tuple[Scan, int, int]],
        *,
        queue: RequestQueue,
        endpoint: Endpoint,
        inquiries: Mapping[str, IdentityInquiry],
        sink: Sink,
        clock: Clock,
        changed: Callable[[], None],
    ) -> None:
        """Initialise scanning.

        `scans` maps each layout to its scan, period and start offset, both in ns. `changed()` is called when
        the next deadline may have changed.
        """
        self.scans: Final = tuple([scan for scan, _every, _offset in scans.values()])
        self.schedule: ScanSchedule[Scan] = ScanSchedule()
        self.points_read = 0
        self.paused_scans = 0
        self._read: list[Batch] = []  # batches of the scans that finished in this event loop iteration
        self._ended: list[Scan] = []  # continuous scans that finished in this iteration; they pause together
        self._following: list[Scan] = []  # scans that can start because others have finished
        self._times: Final = tuple(scans.values())
        self._units: Final[Mapping[str, Device]] = {scan.device.name: scan.device for scan in self.scans}
        for scan, every_ns, _offset in self._times:
            scan.is_continuous = not every_ns
            scan.refused_known_ns = max(REFUSED_KNOWN_NS, every_ns // 10)
        self._queue: Final = queue
        self._endpoint: Final = endpoint
        self._inquiries: Final = inquiries
        self._sink: Final = sink
        self._clock: Final = clock
        self._changed: Final = changed

    def begin(self) -> None:
        """Reset the schedule and start it from the current time."""
        start_ns = on_grid(self._clock.monotonic_ns())
        self.schedule = ScanSchedule()
        self._read, self._ended, self._following = [], [], []
        for scan, every_ns, offset_ns in self._times:
            self.schedule.add(scan, group=scan.device.name, every_ns=every_ns, first_ns=start_ns + offset_ns)

    def overruns(self) -> dict[str, int]:
        """Return, per device, the number of scans skipped because the previous one was still running."""
        counts: dict[str, int] = {}
        for entry in self.schedule.entries():
            name = entry.key.device.name
            counts[name] = counts.get(name, 0) + entry.overruns
        return counts

    def start(self, due: list[Scan], now_ns: int) -> None:
        if not due:
            return
        # checked once for all due scans
        is_blocked, is_hurried = self._sink.is_blocked(), self._sink.is_hurried()
        while due:
            scan = due.pop()
            health = scan.device.health
            if self._queue.link is Link.LOST:
                self._leave_out(scan, now_ns)
            elif not health.is_there and health.is_left_alone(now_ns):
                self.tell_lost(scan, health.reason)
                self._done(scan, now_ns, again_ns=health.asked_again_ns)
            elif is_blocked:
                self.paused_scans += 1
                self._done(scan, now_ns, again_ns=now_ns + LOOK_NS)
            elif is_hurried and scan.is_continuous:
                self._done(scan, now_ns, again_ns=now_ns + HURRIED_WAIT_NS)
            else:
                scan.is_owed = False
                jobs = scan.start(now_ns)
                if jobs:
                    self._queue.put(jobs)
                else:  # the device rejects all addresses of this scan
                    self._complete(scan, now_ns, defer_ns=_DOWN_WAIT_NS)
            if self._following:
                due += self._following
                self._following = []
        self._hand_over()

    def go_on(self) -> None:
        """Deliver finished batches and start the scans that were waiting. Call once per group of events."""
        self._hand_over()
        if self._ended:
            ended, self._ended = self._ended, []
            now_ns = self._clock.monotonic_ns()
            for scan, pause_ns in zip(ended, self._sink.pauses_ns(len(ended)), strict=True):
                self._following += self.schedule.done(scan, now_ns, defer_ns=pause_ns)
            self._changed()
        if self._following:
            due, self._following = self._following, []
            due.reverse()  # scans that finished first restart first
            self.start(due, self._clock.monotonic_ns())

    def _hand_over(self) -> None:
        if len(self._read) == 1:  # always the case with one request in flight
            self._sink.put(self._read.pop())
        elif self._read:
            batches, self._read = self._read, []
            self._sink.put_all(batches)

    def _leave_out(self, scan: Scan, now_ns: int) -> None:
        """Skip a scan until the link is back.

        Report its points as lost once a connection attempt has failed.
        """
        if self._endpoint.state is not LinkState.UP and self._endpoint.last_error:
            self.tell_lost(scan, self._endpoint.last_error)
        scan.is_owed = True
        again_ns = None if scan.is_lost_told else now_ns + _DOWN_WAIT_NS
        self._done(scan, now_ns, defer_ns=_DOWN_WAIT_NS, again_ns=again_ns)

    def make_up(self, scans: Iterable[Scan], now_ns: int) -> None:
        """Run skipped or lost scans now instead of at their next slot, which may be hours away."""
        for scan in scans:
            if scan.is_owed:
                self.start(self.schedule.hasten(scan), now_ns)

    def read_now(self, scans: Iterable[Scan], now_ns: int) -> None:
        """Run the scans immediately, outside their schedule."""
        for scan in scans:
            scan.is_owed = True
        self.make_up(scans, now_ns)

    def take(self, job: ReadJob, event: Event, now_ns: int) -> None:
        """Handle a response or failure for a job. Call `go_on` after the last event of a group."""
        verdict = job.scan.take(job, event, now_ns)
        if verdict.is_complete:
            self._complete(job.scan, now_ns)
        else:
            self.follow(job.scan, verdict, now_ns)

    def follow(self, scan: Scan, verdict: Verdict, now_ns: int) -> None:
        if verdict.is_complete:
            self._complete(scan, now_ns)
            return
        if verdict.now:
            self._queue.put_first(verdict.now)
        if verdict.later:
            self._queue.put_later(verdict.later, now_ns + BUSY_WAIT_NS)
            self._changed()

    def _complete(self, scan: Scan, now_ns: int, *, defer_ns: int = 0) -> None:
        scan.finish()
        counter_state_changed = False  # whether the device's counter has just frozen or resumed
        if not self._queue.link.is_kept:  # the link was lost during the scan, which has already been reported
            scan.settle()
        elif scan.aborted:  # the device stopped responding: discard the partial results too
            scan.settle()
            self.tell_lost(scan, scan.device.health.reason)
            if scan.device.counter is not None:
                scan.device.counter.lost()
        else:
            # Use the time of the first response, so that no value appears fresher than it is.
            first_ns = scan.first_ns or now_ns
            received_ns = self._clock.wall_ns() - (self._clock.monotonic_ns() - first_ns)
            batch = scan.assembly.batch(received_ns=received_ns, monotonic_ns=first_ns)
            scan.settle()
            scan.is_lost_told = False
            self.points_read += len(batch.values)
            counter = scan.device.counter
            if counter is not None:
                counter_state_changed = counter.look(scan.layout, batch.values, now_ns)
                scan.device.health.doubt = counter.reason
                if counter.is_frozen:
                    batch = stale(batch)
            self._read.append(batch)
        again_ns = None if scan.is_continuous else scan.refused_again_ns
        if scan.aborted or scan.device.is_away:
            again_ns = self._judge(scan, now_ns)
        elif self._inquiries:
            inquiry = self._inquiries.get(scan.device.name)
            if inquiry is not None and inquiry.is_due and self._queue.link is not Link.LOST:
                inquiry.is_due = False
                self._queue.inquiries.append(inquiry)
        if scan.is_continuous and again_ns is None and not defer_ns:
            self._ended.append(scan)
        else:
            self._done(scan, now_ns, defer_ns=defer_ns, again_ns=again_ns)
        if counter_state_changed:  # update the device's other scans now, not at their next slots
            for other in scan.device.scans:
                other.is_owed |= other is not scan
            self.make_up(scan.device.scans, now_ns)

    def _judge(self, scan: Scan, now_ns: int) -> int | None:
        """Apply a device's loss or recovery to all its scans. Return when to retry this scan, or None."""
        device = scan.device
        if not scan.aborted:
            device.back()
            self.make_up(device.scans, now_ns)
            # Other devices may have recovered too: try one, and if it responds, the next.
            lost_device = next((candidate for candidate in self._units.values() if candidate.is_away), None)
            if lost_device is not None:
                lost_device.link_back()
                self.make_up(lost_device.scans, now_ns)
            return None
        if not self._queue.link.is_kept:
            return None
        device.lost()
        for other in device.scans:
            self.tell_lost(other, device.health.reason)
        return device.health.asked_again_ns if device.health.is_demoted else now_ns + _LOST_WAIT_NS

    def _done(self, scan: Scan, now_ns: int, *, defer_ns: int = 0, again_ns: int | None = None) -> None:
        before_ns = self.schedule.deadline_ns()
        self._following += self.schedule.done(scan, now_ns, defer_ns=defer_ns, again_ns=again_ns)
        if self.schedule.deadline_ns() != before_ns:
            self._changed()

    def tell_lost(self, scan: Scan, reason: str) -> None:
        scan.is_owed = True
        if scan.is_lost_told or self._sink.is_blocked():
            return
        scan.is_lost_told = True
        scan.device.health.reason = reason
        self._hand_over()  # deliver earlier batches first
        batch = scan.assembly.lost(
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
            quality=q.BAD | q.COMM_LOST,
        )
        self._sink.put(batch)
