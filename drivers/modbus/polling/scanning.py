"""Runs the scans of one link: starts them on schedule, delivers their batches and
catches up after outages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from drivers.modbus.polling.device_scan import (
    BUSY_WAIT_NS,
    REJECTED_RETRY_MAX_NS,
    NextStep,
    ReadJob,
    Scan,
)
from drivers.modbus.polling.heartbeat import stale
from drivers.modbus.polling.identify import IdentityInquiry
from drivers.modbus.polling.link_load import LinkLoad
from drivers.modbus.polling.request_queue import YIELD_TO_COMMAND_NS, ConnectionPhase, RequestQueue
from drivers.modbus.polling.scan import BlockRead
from drivers.modbus.wire.client import Event, Response, TimedOut
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.core import quality as q
from gateway.core.batch import PART_NS, Batch, ScanPart
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.backpressure_buffer import STORAGE_CHECK_NS
from gateway.pipeline.flow.scans.schedule import ScanSchedule, on_grid, scan_origin_ns

_LOST_WAIT_NS: Final = 1_000_000_000  # retry delay for a device that is lost but not yet demoted
# interval at which a skipped scan checks whether its link is known to be down
_DOWN_WAIT_NS: Final = 500_000_000
GATHER_NS: Final = 5_000_000  # how long the result of a continuous scan may wait for those of others
GATHERED_SCANS: Final = 24  # results are delivered as soon as there are this many


class Scanning:
    """Runs a link's scans. The driver passes it responses and calls `start(schedule.due(now))` when due."""

    def __init__(
        self,
        scans: Mapping[Layout, tuple[Scan, int, int]],
        *,
        queue: RequestQueue,
        load: LinkLoad,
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
        self.advance_by_ns: int | None = None  # the deadline of an `advance` that was postponed
        self._read: list[Batch] = []  # batches of the scans that finished since the last `advance`
        self._ended: list[Scan] = []  # the continuous ones among these scans; they pause together
        self._ready: list[Scan] = []  # scans that can start because others have finished
        self._times: Final = tuple(scans.values())
        for scan, every_ns, _offset in self._times:
            scan.every_ns, scan.is_continuous = every_ns, not every_ns
            scan.retry_interval_max_ns = max(REJECTED_RETRY_MAX_NS, every_ns // 10)
        self._queue: Final = queue
        self._load: Final = load
        self._endpoint: Final = endpoint
        self._inquiries: Final = inquiries
        self._sink: Final = sink
        self._clock: Final = clock
        self._changed: Final = changed

    def begin(self) -> None:
        """Reset the schedule and start it from the current time."""
        start_ns = on_grid(self._clock.monotonic_ns())
        self.schedule, origin_ns = ScanSchedule(), scan_origin_ns(self._sink, start_ns)
        self._read, self._ended, self._ready = [], [], []
        for scan, every_ns, offset_ns in self._times:
            scan.parts.reset()
            scan.parts.named.clear()
            self.schedule.add(
                scan,
                group=scan.device.name,
                every_ns=every_ns,
                first_ns=start_ns + offset_ns,
                slot_ns=origin_ns + offset_ns,
            )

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
            if self._queue.phase is ConnectionPhase.LOST:
                self._skip(scan, now_ns)
            elif not health.is_responding and health.is_demoted and health.retry_at_ns:  # until its turn
                self.report_lost(scan, health.reason)
                self._done(scan, now_ns, defer_ns=_LOST_WAIT_NS)
            elif is_blocked:
                self.paused_scans += 1
                self._done(scan, now_ns, again_ns=now_ns + STORAGE_CHECK_NS)
            elif is_hurried and scan.is_continuous:
                self._done(scan, now_ns, again_ns=now_ns + YIELD_TO_COMMAND_NS)
            else:
                scan.needs_catch_up = scan.is_requested = False
                if scan.is_late:
                    self._load.scan_started(scan, now_ns)
                jobs = scan.start(now_ns)
                if jobs:
                    self._queue.put(jobs)
                else:  # the device rejects all addresses of this scan
                    self._complete(scan, now_ns, defer_ns=_DOWN_WAIT_NS)
            if self._ready:
                due += self._ready
                self._ready = []
        self.deliver_batches()

    def advance_soon(self, events: list[Event], now_ns: int) -> None:
        """Call `advance` after a group of events, or postpone it if more results are about to follow.

        Journaling and publishing several batches together is much cheaper. Only continuous scans wait, and
        only while devices respond quickly and other reads keep the link busy.
        """
        may_wait = 0 < len(self._ended) < GATHERED_SCANS and self._queue.can_fill()
        for event in events if may_wait else ():
            job = event.token
            may_wait &= (
                event.__class__ is Response
                and isinstance(job, ReadJob)
                and job.scan.is_continuous
                and not job.is_named
                and now_ns - job.sent_ns < GATHER_NS // 2
            )
        if not may_wait:
            self.advance()
        elif self.advance_by_ns is None:
            self.advance_by_ns = now_ns + GATHER_NS
            self._changed()

    def advance(self) -> None:
        """Deliver finished batches and start the scans that were waiting. Call once per group of events."""
        self.advance_by_ns = None
        self.deliver_batches()
        if self._ended:
            ended, self._ended = self._ended, []
            now_ns = self._clock.monotonic_ns()
            for scan, pause_ns in zip(ended, self._sink.pauses_ns(len(ended)), strict=True):
                self._ready += self.schedule.done(scan, now_ns, defer_ns=pause_ns)
            self._changed()
        if self._ready:
            due, self._ready = self._ready, []
            due.reverse()  # scans that finished first restart first
            self.start(due, self._clock.monotonic_ns())

    def deliver_batches(self) -> None:
        """Pass the batches of the finished scans to the sink."""
        if len(self._read) == 1:
            self._sink.put(self._read.pop())
        elif self._read:
            batches, self._read = self._read, []
            self._sink.put_all(batches)

    def _skip(self, scan: Scan, now_ns: int) -> None:
        """Skip a scan until the link is back.

        Report its points as lost once a connection attempt has failed.
        """
        if self._endpoint.state is not LinkState.UP and self._endpoint.last_error:
            self.report_lost(scan, self._endpoint.last_error)
        scan.needs_catch_up = True
        again_ns = None if scan.is_loss_reported else now_ns + _DOWN_WAIT_NS
        self._done(scan, now_ns, defer_ns=_DOWN_WAIT_NS, again_ns=again_ns)

    def catch_up(self, scans: Iterable[Scan], now_ns: int) -> None:
        """Run skipped or lost scans now instead of at their next slot, which may be hours away."""
        for scan in scans:
            if scan.needs_catch_up:
                self.start(self.schedule.scan_now(scan), now_ns)

    def read_now(self, scans: Iterable[Scan], now_ns: int) -> None:
        """Run the scans immediately, outside their schedule."""
        for scan in scans:
            scan.needs_catch_up = True
        self.catch_up(scans, now_ns)

    def read_columns(self, scan: Scan, columns: set[int], now_ns: int) -> None:
        """Read some columns. Their requests overtake a slow scan; a quick scan is simply repeated."""
        is_slow = scan.took_ns > PART_NS or 0 < scan.started_ns < now_ns - PART_NS
        blocks = [block for block in scan.assembly.blocks if not columns.isdisjoint(block.columns)]
        needs_run = scan.guard_count or scan.is_loss_reported or scan.aborted
        if is_slow and blocks and not (needs_run or self._sink.is_blocked()):
            self._queue_named(scan, blocks)
        else:
            self.read_again(scan, now_ns)

    def _queue_named(self, scan: Scan, blocks: Iterable[BlockRead]) -> None:
        jobs = [ReadJob(scan, block, is_named=True) for block in blocks if scan.parts.begin_named(block)]
        self._queue.put_named(jobs)

    def _handle_named(self, job: ReadJob, event: Event, now_ns: int) -> None:
        scan = job.scan
        is_requested = scan.parts.end_named(job.block)
        if isinstance(event, Response) and not scan.is_loss_reported:
            self._publish_held(scan)  # older values go first
            job.block.decode_response(event.data)
            self._publish(scan, [job.block], event.received_ns, ScanPart.NAMED)
            if is_requested:
                self._queue_named(scan, [job.block])
        elif self._queue.phase.keeps_requests:  # a scan retries, and determines the quality
            self.read_again(scan, now_ns)

    def _publish_held(self, scan: Scan) -> None:
        parts = scan.parts
        if parts.held:
            self._publish(scan, parts.held, parts.since_ns, ScanPart.MORE)
            parts.published.extend(column for block in parts.held for column in block.columns)
            parts.held.clear()

    def _publish(self, scan: Scan, blocks: list[BlockRead], read_ns: int, part: ScanPart) -> None:
        received_ns = self._clock.wall_ns() - (self._clock.monotonic_ns() - read_ns)
        batch = scan.assembly.part(blocks, part, received_ns=received_ns, monotonic_ns=read_ns)
        counter, scan.is_loss_reported = scan.device.counter, False
        self._read.append(stale(batch) if counter is not None and counter.is_frozen else batch)

    def read_again(self, scan: Scan, now_ns: int) -> None:
        """Run a scan now or, if it is running, once more afterwards. Further requests are combined."""
        if not scan.is_continuous:
            scan.is_requested = True
            self.start(self.schedule.scan_now(scan), now_ns)

    def handle_result(self, job: ReadJob, event: Event, now_ns: int) -> None:
        """Handle a response or failure for a job. Call `advance` after the last event of a group."""
        if job.is_named:
            self._handle_named(job, event, now_ns)
            return
        scan = job.scan
        verdict, parts = scan.handle_result(job, event, now_ns), scan.parts
        is_part = (parts.since_ns or not verdict.is_complete) and job.block.columns  # a guard has none
        if is_part and event.__class__ is Response and not scan.aborted:
            if not parts.held or now_ns - parts.since_ns > PART_NS:
                if scan.guard_count:
                    parts.defer_held()
                else:
                    self._publish_held(scan)
                parts.since_ns = event.received_ns
            parts.held.append(job.block)
        if verdict.is_complete:
            self._complete(scan, now_ns)
        else:
            self.continue_scan(scan, verdict, now_ns)
        if event.__class__ is TimedOut:
            self._queue.prefer_responding()

    def continue_scan(self, scan: Scan, verdict: NextStep, now_ns: int) -> None:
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
        parts, scan.took_ns, scan.started_ns = scan.parts, now_ns - scan.started_ns, 0
        if scan.is_late or scan.took_ns > scan.every_ns > 0:
            self._load.scan_ended(scan, now_ns)
        counter_state_changed = False  # whether the device's counter has just frozen or resumed
        if not self._queue.phase.keeps_requests:
            # the link was lost during the scan, which has already been reported, or it stops
            if parts.published and not self._sink.is_blocked():
                self._publish_held(scan)
            scan.apply_plan()
        elif scan.aborted:  # the device stopped responding
            scan.apply_plan()
            self.report_lost(scan, scan.device.health.reason)
            if scan.device.counter is not None:
                scan.device.counter.lost()
        else:
            counter_state_changed = self._publish_result(scan, now_ns)
        if parts.since_ns:
            parts.reset()
        # After a request during this run, read again: some responses may be older than the request.
        again_ns = None if scan.is_continuous else now_ns if scan.is_requested else scan.next_retry_ns
        if scan.aborted or scan.device.is_lost:
            again_ns = self._update_device_state(scan, now_ns)
        elif self._inquiries:
            inquiry = self._inquiries.get(scan.device.name)
            if inquiry is not None and inquiry.is_due and self._queue.phase is not ConnectionPhase.LOST:
                inquiry.is_due = False
                self._queue.inquiries.append(inquiry)
        if scan.is_continuous and again_ns is None and not defer_ns:
            self._ended.append(scan)
        else:
            self._done(scan, now_ns, defer_ns=defer_ns, again_ns=again_ns)
        if counter_state_changed:  # update the device's other scans now, not at their next slots
            for other in scan.device.scans:
                other.needs_catch_up |= other is not scan
            self.catch_up(scan.device.scans, now_ns)

    def _publish_result(self, scan: Scan, now_ns: int) -> bool:
        """Publish a finished scan, or its last part. Return whether the counter has frozen or resumed."""
        parts, counter_state_changed = scan.parts, False
        # Use the time of the first response, so that no value appears fresher than it is.
        first_ns = parts.since_ns if parts.held else now_ns if parts.published else scan.first_ns or now_ns
        received_ns = self._clock.wall_ns() - (self._clock.monotonic_ns() - first_ns)
        batch = scan.assembly.batch(received_ns=received_ns, monotonic_ns=first_ns)
        if scan.guard_count:
            batch = scan.apply_guards(batch)
        scan.apply_plan()
        scan.is_loss_reported = False
        self.points_read += len(batch.values)
        counter = scan.device.counter
        if counter is not None:
            counter_state_changed = counter.check(scan.layout, batch.values, now_ns)
            scan.device.health.warning = counter.reason
            if counter.is_frozen:
                batch = stale(batch)
        if parts.published:
            scan.is_requested |= counter_state_changed  # the earlier parts have the previous quality
        elif parts.deferred:
            self._read += parts.release_deferred(batch)
        if parts.published:
            batch = parts.last_part(batch)
        self._read.append(batch)
        return counter_state_changed

    def _update_device_state(self, scan: Scan, now_ns: int) -> int | None:
        """Apply a device's loss or recovery to all its scans. Return when to retry this scan, or None."""
        device = scan.device
        if not scan.aborted:
            device.mark_reachable()
            self.catch_up(device.scans, now_ns)
            self._changed()  # the line retries the next device
            return None
        if not self._queue.phase.keeps_requests:
            return None
        device.lost()
        for other in device.scans:
            self.report_lost(other, device.health.reason)
        self._changed()
        return now_ns + _LOST_WAIT_NS

    def _done(self, scan: Scan, now_ns: int, *, defer_ns: int = 0, again_ns: int | None = None) -> None:
        before_ns = self.schedule.deadline_ns()
        self._ready += self.schedule.done(scan, now_ns, defer_ns=defer_ns, again_ns=again_ns)
        if self.schedule.deadline_ns() != before_ns:
            self._changed()

    def report_lost(self, scan: Scan, reason: str) -> None:
        scan.needs_catch_up = True
        if scan.is_loss_reported or self._sink.is_blocked():
            return
        if scan.parts.published:
            self._end_parts(scan)
        scan.is_loss_reported = True
        scan.parts.held.clear()
        scan.parts.deferred.clear()
        scan.device.health.reason = reason
        self.deliver_batches()  # deliver earlier batches first
        self._sink.put(self._lost_batch(scan))

    def _end_parts(self, scan: Scan) -> None:
        """End a long scan that has failed, so that its row has the values that were read."""
        self._publish_held(scan)
        self._read.append(scan.parts.last_part(self._lost_batch(scan)))
        scan.parts.reset()

    def _lost_batch(self, scan: Scan) -> Batch:
        return scan.assembly.lost(
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
            quality=q.BAD | q.COMM_LOST,
        )
