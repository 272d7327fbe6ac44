"""Device and scan state: running scans, adapting to rejected reads, and retrying them."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from itertools import repeat
from typing import Final

import msgspec

from drivers.modbus.planner import PROBE_INTERVAL_NS, Block, Plan
from drivers.modbus.polling.adaptive_timeout import AdaptiveTimeout
from drivers.modbus.polling.block_decoder import BlockDecoder
from drivers.modbus.polling.heartbeat import WatchdogCounter
from drivers.modbus.polling.long_scan import LongScan
from drivers.modbus.polling.rejections import describe_read_rejection
from drivers.modbus.polling.scan import Assembly, BlockRead
from drivers.modbus.polling.scratch import ScratchWrite
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Event, ExceptionResponse, Lost, Mismatched, Response, TimedOut
from drivers.modbus.wire.pdu import ExceptionCode
from gateway.config.models import Demote
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.core.quality import Quality
from gateway.kit.device_health import DeviceHealth, SharedLinkState

_log = logging.getLogger("drivers.modbus")

BUSY_WAIT_NS: Final = 100_000_000
# first retry delay for rejected reads; it doubles on each retry
REJECTED_RETRY_FIRST_NS: Final = 5_000_000_000
# maximum delay if the read used to work, otherwise `PROBE_INTERVAL_NS`
REJECTED_RETRY_MAX_NS: Final = 60_000_000_000
_SLOWEST_FOR_NS: Final = 60_000_000_000  # how long a device's slowest response is remembered

_LOST: Final = q.BAD | q.COMM_LOST
_BUSY: Final = frozenset({ExceptionCode.ACKNOWLEDGE, ExceptionCode.SERVER_DEVICE_BUSY})
_UNREACHABLE: Final = frozenset(
    {ExceptionCode.GATEWAY_PATH_UNAVAILABLE, ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND}
)
_MAP_FAULT: Final = frozenset({ExceptionCode.ILLEGAL_FUNCTION, ExceptionCode.ILLEGAL_DATA_VALUE})


class ReadJob(msgspec.Struct, eq=False, gc=False):
    """A queued read request for one block of a running scan."""

    scan: Scan
    block: BlockRead
    is_probe: bool = False
    attempts: int = 1
    sent_ns: int = 0
    was_cut: bool = False  # the peer closed the connection instead of responding to this request
    is_named: bool = False  # reads named tags, and is no part of a run


class NextStep(msgspec.Struct, frozen=True):
    """The next step of a scan after a response: jobs to send now or later, and whether it is complete."""

    now: tuple[ReadJob, ...] = ()
    later: tuple[ReadJob, ...] = ()
    is_complete: bool = False


_COMPLETE: Final = NextStep(is_complete=True)
_WAIT: Final = NextStep()


class Device:
    """A Modbus unit with its request settings and health."""

    def __init__(
        self,
        *,
        name: str,
        unit: int,
        timeout_ns: int,
        attempts: int,
        demote: Demote | None = None,
        adaptive_timeout: AdaptiveTimeout | None = None,
        counter: WatchdogCounter | None = None,
        line: SharedLinkState | None = None,
        scratch: ScratchWrite | None = None,
        heartbeat_ns: int = 0,
    ) -> None:
        """Initialise the device.

        `attempts` is the maximum number of requests per block and scan if the device is busy or unresponsive.
        Without `adaptive_timeout`, `timeout_ns` is always used. `line` is shared by all
        devices of the link.
        """
        self.name: Final = name
        self.health: Final = DeviceHealth(name, demote=demote, line=line, silence_ns=timeout_ns)
        self.unit: Final = unit
        self.adaptive_timeout: Final = adaptive_timeout
        self.counter: Final = counter
        self.scratch: Final = scratch
        self.heartbeat_ns: Final = heartbeat_ns  # the interval of its heartbeat; 0 without one
        self._timeout_ns: Final = timeout_ns
        self.attempts: Final = attempts
        self.scans: list[Scan] = []
        self.is_lost = False  # the device is unresponsive and all its values are bad
        self.responded_ns = 0  # when it last responded to a read
        self.slowest_ns = 0  # its longest response time of late
        self.brief_ns = 0  # the timeout of its current retry if that is a brief one; see `Retries`
        self._slowest_until_ns = 0

    def record_response(self, sent_ns: int, received_ns: int) -> None:
        """Record the time of a response, and how long it took."""
        self.responded_ns = received_ns
        if received_ns - sent_ns > self.slowest_ns or received_ns > self._slowest_until_ns:
            self.slowest_ns, self._slowest_until_ns = received_ns - sent_ns, received_ns + _SLOWEST_FOR_NS

    @property
    def timeout_ns(self) -> int:
        """The current response timeout."""
        return self._timeout_ns if self.adaptive_timeout is None else self.adaptive_timeout.timeout_ns

    @property
    def is_expected(self) -> bool:
        """Whether the device is expected to respond if the connection works."""
        health = self.health
        return (
            health.has_responded
            and not health.is_demoted
            and any(scan.assembly.blocks for scan in self.scans)
        )

    def probe_pdu(self) -> bytes:
        """Return a request PDU that the device is expected to answer, for use as a probe."""
        return next(scan.assembly.blocks[0].pdu for scan in self.scans if scan.assembly.blocks)

    def lost(self) -> None:
        """Mark the device as lost after all attempts have failed. All its values are bad from now on."""
        if not self.is_lost:
            self.is_lost = True
            _log.warning(
                "device lost; its values are bad until it responds again",
                extra={"device": self.name, "reason": self.health.reason},
            )

    def mark_reachable(self) -> None:
        """Mark the device as reachable again after a completed scan."""
        if self.is_lost:
            self.is_lost = False
            _log.info("device is responding again", extra={"device": self.name})

    def on_reconnect(self) -> None:
        """Allow an immediate retry after a reconnect."""
        self.health.retry_at_ns = self.brief_ns = 0


class Scan:
    """One scan class of one device. At most one run is in progress at a time."""

    def __init__(
        self,
        *,
        device: Device,
        layout: Layout,
        plan: Plan,
        get_decoder: Callable[[Block], BlockDecoder],
    ) -> None:
        """`get_decoder(block)` is called when the first response to a block arrives."""
        self.device: Final = device
        self.layout: Final = layout
        self.assembly: Final = Assembly(layout)
        self.write_only: Collection[int] = ()  # the columns whose address the device is expected to reject
        self.parts: Final = LongScan()
        self.guard_count = 0  # with guards, values are published only at the end of a run
        self.is_continuous = False  # has no period; periodic scans and commands take priority
        self.first_ns = 0  # monotonic time of the first response in this run; 0 if none yet
        self.is_loss_reported = False  # whether the sink has been notified that the values are lost
        self.needs_catch_up = False  # skipped or reported as lost: read it as soon as possible
        self.is_requested = False  # a read after a write was requested since the last run started
        self.aborted: Quality = 0  # if not 0, the quality given to the unsent rest of this run
        self.every_ns = 0
        self.took_ns = 0  # the duration of the last run, including its time in the queue
        self.is_late = False  # that exceeded `every_ns`
        self.started_ns = 0  # when the current run was queued; 0 between runs
        self._use(plan)
        self._get_decoder = get_decoder
        self._compiled: dict[Block, BlockRead] = {}
        self._waiting = 0
        self._run: list[BlockRead] = []  # the blocks of this run, with rejected ones replaced by their halves
        self._has_learned = False
        self._is_probe_due = False  # rejected addresses are due to be retried, as after a reconnect
        self._block_errors: dict[Block, str] = {}  # unreadable blocks and the reason that was logged
        self._retry_interval_ns = 0  # current interval between retries of rejected reads
        self._retry_ns = 0
        self._was_good = False  # whether any rejected block was readable earlier
        self.retry_interval_max_ns = REJECTED_RETRY_MAX_NS  # maximum retry interval if `_was_good`
        device.scans.append(self)
        self._install()

    def start(self, now_ns: int) -> list[ReadJob]:
        """Start a new run and return its read jobs."""
        self.device.health.scan_count += 1
        self.aborted = 0
        self.first_ns = 0
        self.started_ns = now_ns
        if self._retry_interval_ns and now_ns >= self._retry_ns:
            longest_ns = self.retry_interval_max_ns if self._was_good else PROBE_INTERVAL_NS
            self._retry_interval_ns = min(2 * self._retry_interval_ns, longest_ns)
            self._retry_ns = now_ns + self._retry_interval_ns
            self._is_probe_due = self._is_probe_due or bool(self._plan.dead_columns)
        if self._is_probe_due or (self._has_rejections and self._plan.probe_due(now_ns)):
            self._is_probe_due = False
            self._use(self._plan.probe(now_ns))
            self._install()
        self._run = list(self.assembly.blocks)
        self._has_learned = False
        jobs = list(map(ReadJob, repeat(self), self._run))
        if self._plan.probes:
            jobs += [ReadJob(self, self._block_read(block), is_probe=True) for block in self._plan.probes]
        self._waiting = len(jobs)
        return jobs

    def on_reconnect(self) -> None:
        """Schedule a retry of rejected addresses after a reconnect, since the device
        may have been replaced.
        """
        self._is_probe_due = self._plan.has_learned

    def handle_result(self, job: ReadJob, event: Event, now_ns: int) -> NextStep:
        """Handle the response to, or failure of, one request of this run."""
        if event.__class__ is Response:
            job.block.decode_response(event.data)
            if not self.first_ns:
                self.first_ns = event.received_ns
            self.device.record_response(job.sent_ns, event.received_ns)
            adaptive_timeout = self.device.adaptive_timeout
            # after a retry it is unclear which attempt was answered
            if adaptive_timeout is not None and job.attempts == 1:
                adaptive_timeout.record_response(event.received_ns - job.sent_ns)
            if job.is_probe:
                self._run.append(job.block)
            if self._block_errors:
                self._block_errors.pop(job.block.block, None)
            if self._is_learning:
                self._learn(self._plan.after_success(job.block.block))
            health = self.device.health
            if health.consecutive_failures or not health.is_responding:
                health.record_response()
            self._waiting -= 1
            return _WAIT if self._waiting else self._after_last_response()
        if isinstance(event, ExceptionResponse):
            return self._handle_exception(job, event.code, now_ns)
        if isinstance(event, Lost):
            self.aborted = _LOST
            return self.skip(job, _LOST)
        return self._handle_failure(job, event, now_ns)

    def _handle_failure(self, job: ReadJob, event: Event, now_ns: int) -> NextStep:
        """Handle a timeout, or a response that does not fit its request."""
        if isinstance(event, TimedOut) and self.device.brief_ns and self.device.health.is_demoted:
            # This proves nothing, so the device keeps its turn for a whole timeout.
            self.device.health.retry_at_ns = self.device.health.due_ns
            return self._retry_or_abort(job, is_now=False)
        if isinstance(event, TimedOut):
            reason = event.describe(f"{self.device.timeout_ns // 1_000_000} ms")
            if self.device.adaptive_timeout is not None:
                self.device.adaptive_timeout.record_timeout()
        else:
            assert isinstance(event, Mismatched)
            reason = f"unexpected response: found {event.found}, expected {event.expected}"
        self.device.health.record_failure(reason, now_ns, sent_ns=job.sent_ns)
        if isinstance(event, Mismatched) and event.is_misshapen and self._is_last_attempt(job):
            verdict = self._handle_malformed(job, reason, now_ns)
            if verdict is not None:
                return verdict
        # If the device has never responded, poll the others first to see whether the link works at all.
        return self._retry_or_abort(job, is_now=self.device.health.has_responded)

    def on_closed_without_response(self, job: ReadJob, now_ns: int) -> NextStep:
        """Handle a request for which the peer has repeatedly closed the connection instead of responding."""
        if job.is_named:
            return self.skip(job, _LOST)
        self.device.health.record_failure("connection closed without a response", now_ns, sent_ns=job.sent_ns)
        return self._retry_or_abort(job, is_now=False)

    def _is_last_attempt(self, job: ReadJob) -> bool:
        return job.attempts >= self.device.attempts or self.device.health.is_demoted

    def _handle_malformed(self, job: ReadJob, reason: str, now_ns: int) -> NextStep | None:
        """Handle a malformed response, such as a long one that the device has truncated.

        Return None if the block cannot be split and this run has had no valid response.
        """
        if not job.is_probe and self._plan.halves_of(job.block.block):
            self.device.health.record_response()
            return self._bisect(job, now_ns)
        if not self.first_ns:
            return None
        self.device.health.record_response()
        self._record_block_error(job, reason, now_ns)
        return self.skip(job, q.BAD | q.DEVICE_FAILURE)

    def _retry_or_abort(self, job: ReadJob, *, is_now: bool) -> NextStep:
        """Retry the job if attempts remain; otherwise abort the run with the device lost."""
        if not self._is_last_attempt(job):
            job.attempts += 1
            return NextStep(now=(job,)) if is_now else NextStep(later=(job,))
        self.aborted = _LOST
        return self.skip(job, _LOST)

    def skip(self, job: ReadJob, quality: Quality) -> NextStep:
        """Abandon an unanswered request for this run and give its values `quality`."""
        if job.is_named:
            self.parts.end_named(job.block)
            return _WAIT
        if not job.is_probe:
            job.block.fail(quality)
        return self._job_done()

    def finish(self) -> None:
        """Finish the run and prepare the assembly for building the batch."""
        if self._has_learned:
            self.assembly.set_blocks(self._run, missing=self._missing())
        device = self.device
        if self.aborted:
            return
        if self._retry_interval_ns and not self.read_error:
            self._retry_interval_ns = 0
            self._was_good = False
            _log.info(
                "device accepts all reads again", extra={"device": device.name, "scan": self.layout.scan}
            )
        if device.health.reason:
            device.health.reason = next((scan.read_error for scan in device.scans if scan.read_error), "")

    @property
    def next_retry_ns(self) -> int | None:
        """The time of the next retry of rejected reads, or None if there are none."""
        return self._retry_ns if self._retry_interval_ns else None

    def _schedule_retry(self, job: ReadJob, now_ns: int) -> None:
        """Schedule an early retry of a newly rejected read, since a booting device may
        reject reads briefly.
        """
        self._was_good = self._was_good or bool(job.block.raw)
        self._retry_interval_ns = REJECTED_RETRY_FIRST_NS
        self._retry_ns = now_ns + REJECTED_RETRY_FIRST_NS

    @property
    def read_error(self) -> str:
        """A user-facing description of what this scan cannot read; empty if it reads everything."""
        for block, reason in self._block_errors.items():
            return f"{block.span}: {reason}"
        for column in sorted(self._plan.dead_columns.difference(self.write_only)):
            return self._describe_missing(column)
        return ""

    def _describe_missing(self, column: int) -> str:
        subject = "address" if self.device.scratch is None else "its address or the scratch register"
        return f"{self.layout.points[column].name}: {subject} does not exist on the device"

    def apply_guards(self, batch: Batch) -> Batch:
        """Correct the batch of a finished run according to the scan's guards; see `GuardedScan`."""
        return batch

    def apply_plan(self) -> None:
        """Apply the updated read plan for the next run. Called after the batch has been built."""
        if self._has_learned:
            self._install()

    # Exception responses

    def _handle_exception(self, job: ReadJob, code: int, now_ns: int) -> NextStep:
        device = self.device
        if code in _UNREACHABLE:
            device.health.record_failure(
                pdu.describe_exception(code), now_ns, sent_ns=job.sent_ns, is_refusal=True
            )
            return self._retry_or_abort(job, is_now=False)
        device.health.record_response()
        is_part_refused = code == ExceptionCode.ILLEGAL_DATA_VALUE and bool(
            self._plan.halves_of(job.block.block)
        )
        if code == ExceptionCode.ILLEGAL_DATA_ADDRESS or (is_part_refused and not job.is_probe):
            return self._bisect(job, now_ns)  # some devices use exception code 3 for "too many items"
        if code in _BUSY and job.attempts < device.attempts:
            job.attempts += 1
            return NextStep(later=(job,))
        device.health.failure_count += 1
        if code == ExceptionCode.ILLEGAL_DATA_VALUE and self._plan.is_learning:
            # rejected on its own: read it separately from now on
            self._learn(self._plan.after_success(job.block.block))
        reason = describe_read_rejection(code, job.block.block.table, has_scratch=device.scratch is not None)
        self._record_block_error(job, reason, now_ns)
        return self.skip(job, q.BAD | (q.CONFIG_FAULT if code in _MAP_FAULT else q.DEVICE_FAILURE))

    def _bisect(self, job: ReadJob, now_ns: int) -> NextStep:
        """Bisect a rejected block within the current run until the offending address is isolated."""
        before = self._plan
        after = before.after_rejection(job.block.block)
        # record this now, as the halves have no earlier data
        self._was_good = self._was_good or bool(job.block.raw)
        if len(after.dead_columns) > len(before.dead_columns):  # this request counts as the latest probe
            after = msgspec.structs.replace(after, probed_ns=now_ns)
            self._schedule_retry(job, now_ns)
        self._learn(after)
        if job.is_probe:
            return self._job_done()
        if job.block in self._run:
            self._run.remove(job.block)
        # Do not rely on the plan's own halves: with several requests in flight, it may have been rebuilt.
        jobs = tuple(
            ReadJob(self, self._block_read(block)) for block in self._plan.halves_of(job.block.block)
        )
        if jobs:
            self._run += [part.block for part in jobs]
            self._waiting += len(jobs) - 1
            self._has_learned = True
            return NextStep(now=jobs)
        for column in job.block.columns:
            if column in self._plan.dead_columns and column not in self.write_only:
                self._log_missing_address(column)
        if not self._plan.dead_columns.issuperset(job.block.columns):
            job.block.fail(q.BAD | q.NO_SUCH_ADDRESS)
            self._run.append(job.block)
        return self._job_done()

    def _learn(self, plan: Plan) -> None:
        if plan is not self._plan:
            self._use(plan)
            self._has_learned = True

    def _use(self, plan: Plan) -> None:
        self._plan = plan
        # cached: needed for every response
        self._is_learning, self._has_rejections = plan.is_learning, plan.has_learned

    def _missing(self) -> dict[int, Quality]:
        return dict.fromkeys(self._plan.dead_columns, q.BAD | q.NO_SUCH_ADDRESS)

    def _install(self) -> None:
        # During bisection the plan contains only the halves of rejected blocks, so all its blocks can be
        # read.
        blocks = [self._block_read(block) for block in self._plan.blocks]
        self._compiled = {read.block: read for read in blocks}
        self.assembly.set_blocks(blocks, missing=self._missing())

    def _block_read(self, block: Block) -> BlockRead:
        read = self._compiled.get(block)
        if read is None:
            request = pdu.read(block.table, start=block.start, count=block.count)
            read = BlockRead.deferred(block, pdu=request, get_decoder=self._get_decoder)
            self._compiled[block] = read
        return read

    def _job_done(self) -> NextStep:
        self._waiting -= 1
        return _WAIT if self._waiting else self._after_last_response()

    def _after_last_response(self) -> NextStep:
        return _COMPLETE

    # Warnings that are logged once

    def _log_missing_address(self, column: int) -> None:
        point = self.layout.points[column]
        self.device.health.reason = self._describe_missing(column)
        _log.warning(
            "device rejected an address; its tag is set to bad quality and excluded from reads",
            extra={"device": self.device.name, "tag": point.tag},
        )

    def _record_block_error(self, job: ReadJob, reason: str, now_ns: int) -> None:
        block = job.block.block
        if block not in self._block_errors:
            self._schedule_retry(job, now_ns)
        self.device.health.reason = f"{block.span}: {reason}"
        if self._block_errors.get(block) != reason:
            self._block_errors[block] = reason
            _log.warning(
                "device rejected a read request",
                extra={"device": self.device.name, "block": str(block.span), "reason": reason},
            )
