"""A device and its scans: their runs, what refusals teach, and when to ask again for what is refused."""

from __future__ import annotations

import logging
from collections.abc import Callable
from itertools import repeat
from typing import Final, TypeAlias

import msgspec

from drivers.modbus.adaptive_timeout import AdaptiveTimeout
from drivers.modbus.heartbeat import Counter
from drivers.modbus.lanes import Lanes
from drivers.modbus.planner import PROBE_INTERVAL_NS, Block, Plan
from drivers.modbus.refusals import read_refused
from drivers.modbus.scan import Assembly, BlockRead, Decode
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Answer, Event, Lost, Mismatched, Refused, TimedOut
from drivers.modbus.wire.pdu import ExceptionCode
from gateway.client.device_health import DeviceHealth, SharedLine
from gateway.config.models import Demote
from gateway.core import quality as q
from gateway.core.point import Layout
from gateway.core.quality import Quality

_log = logging.getLogger("drivers.modbus")

BUSY_WAIT_NS: Final = 100_000_000
REFUSED_FIRST_NS: Final = 5_000_000_000  # what is refused is asked for again after this time, then twice it …
REFUSED_KNOWN_NS: Final = 60_000_000_000  # … up to this where it was good before, else `PROBE_INTERVAL_NS`

_LOST: Final = q.BAD | q.COMM_LOST
_BUSY: Final = frozenset({ExceptionCode.ACKNOWLEDGE, ExceptionCode.SERVER_DEVICE_BUSY})
_UNREACHABLE: Final = frozenset(
    {ExceptionCode.GATEWAY_PATH_UNAVAILABLE, ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND}
)
_MAP_FAULT: Final = frozenset({ExceptionCode.ILLEGAL_FUNCTION, ExceptionCode.ILLEGAL_DATA_VALUE})

CompileDecode: TypeAlias = Callable[[Block], tuple[Decode, tuple[int, ...], Lanes | None]]


class ReadJob(msgspec.Struct, eq=False, gc=False):
    """One block of one running scan, in the link's queue."""

    scan: Scan
    block: BlockRead
    is_probe: bool = False
    attempts: int = 1
    sent_ns: int = 0
    was_cut: bool = False  # a connection was closed instead of an answer to it


class Verdict(msgspec.Struct, frozen=True):
    """What a scan wants after an answer: jobs to send now, jobs to send later, and whether it is complete."""

    now: tuple[ReadJob, ...] = ()
    later: tuple[ReadJob, ...] = ()
    is_complete: bool = False


_COMPLETE: Final = Verdict(is_complete=True)
_WAIT: Final = Verdict()


class Device:
    """A unit: how it is asked, and whether it is there."""

    def __init__(
        self,
        *,
        name: str,
        unit: int,
        timeout_ns: int,
        attempts: int,
        demote: Demote | None = None,
        patience: AdaptiveTimeout | None = None,
        counter: Counter | None = None,
        line: SharedLine | None = None,
    ) -> None:
        """`attempts`: how often one block is asked for in one scan, where the device is busy or silent.

        `patience` learns the time-out; without one it is always `timeout_ns`. `line`: one for all devices of
        the link.
        """
        self.name: Final = name
        self.health: Final = DeviceHealth(name, demote=demote, line=line, silence_ns=timeout_ns)
        self.unit: Final = unit
        self.patience: Final = patience
        self.counter: Final = counter
        self._timeout_ns: Final = timeout_ns
        self.attempts: Final = attempts
        self.scans: list[Scan] = []
        self.is_away = False  # it did not answer, and all its values are bad

    @property
    def timeout_ns(self) -> int:
        """How long to wait for its answer now."""
        return self._timeout_ns if self.patience is None else self.patience.timeout_ns

    @property
    def is_expected(self) -> bool:
        """Whether an answer would come if anything is answered at all."""
        health = self.health
        return (
            health.has_answered and not health.is_demoted and any(scan.assembly.blocks for scan in self.scans)
        )

    def question(self) -> bytes:
        """A request that it answers, as far as anybody knows."""
        return next(scan.assembly.blocks[0].pdu for scan in self.scans if scan.assembly.blocks)

    def lost(self) -> None:
        """All attempts failed: all its values are bad from now on."""
        if not self.is_away:
            self.is_away = True
            _log.warning(
                "device is lost, its values are bad until it answers again",
                extra={"device": self.name, "reason": self.health.reason},
            )

    def back(self) -> None:
        """A scan was answered to its end."""
        if self.is_away:
            self.is_away = False
            _log.info("device answers again", extra={"device": self.name})

    def link_back(self) -> None:
        """A new connection: try at once."""
        self.health.asked_again_ns = 0


class Scan:
    """One scan class of one device. At most one run of it is under way."""

    def __init__(
        self,
        *,
        device: Device,
        layout: Layout,
        plan: Plan,
        compile_decode: CompileDecode,
    ) -> None:
        """`compile_decode(block)`: its decoder, the places of float32 values in it, and its `Lanes`."""
        self.device: Final = device
        self.layout: Final = layout
        self.assembly: Final = Assembly(layout)
        self.is_continuous = False  # without a period: it yields to what has one, and to commands
        self.first_ns = 0  # monotonic: when the first answer of this run came; 0 for none yet
        self.is_lost_told = False  # whether the sink knows already that nothing can be read
        self.is_owed = False  # it was left out, or shown as lost: read as soon as that is possible
        self.aborted: Quality = 0  # why the rest of this run is not sent
        self._use(plan)
        self._compile_decode = compile_decode
        self._compiled: dict[Block, BlockRead] = {}
        self._waiting = 0
        self._run: list[BlockRead] = []  # the blocks of this run, refused ones replaced by their halves
        self._has_learned = False
        self._is_probe_due = False  # a new connection: what was refused may be legal now
        self._faults: dict[Block, str] = {}  # what cannot be read, and why; was logged
        self._refused_wait_ns = 0  # from one attempt to read what is refused to the next
        self._refused_again_ns = 0
        self._was_good = False  # whether anything that is refused was read before
        self.refused_known_ns = REFUSED_KNOWN_NS  # the longest wait then
        device.scans.append(self)
        self._install()

    def start(self, now_ns: int) -> list[ReadJob]:
        """The requests of a new run."""
        self.device.health.scan_count += 1
        self.aborted = 0
        self.first_ns = 0
        if self._refused_wait_ns and now_ns >= self._refused_again_ns:
            longest_ns = self.refused_known_ns if self._was_good else PROBE_INTERVAL_NS
            self._refused_wait_ns = min(2 * self._refused_wait_ns, longest_ns)
            self._refused_again_ns = now_ns + self._refused_wait_ns
            self._is_probe_due = self._is_probe_due or bool(self._plan.dead_columns)
        if self._is_probe_due or (self._has_refusals and self._plan.probe_due(now_ns)):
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

    def link_back(self) -> None:
        """It may be another device: what was refused may be legal now."""
        self._is_probe_due = self._plan.has_learned

    def take(self, job: ReadJob, event: Event, now_ns: int) -> Verdict:
        """An answer to one of this run's requests."""
        if event.__class__ is Answer:
            job.block.take(event.data)
            if not self.first_ns:
                self.first_ns = event.received_ns
            patience = self.device.patience
            if patience is not None and job.attempts == 1:  # whose answer the other is, nobody knows
                patience.answered(event.received_ns - job.sent_ns)
            if job.is_probe:
                self._run.append(job.block)
            if self._faults:
                self._faults.pop(job.block.block, None)
            if self._is_learning:
                self._learn(self._plan.accepted(job.block.block))
            health = self.device.health
            if health.failures_in_row or not health.is_there:
                health.answered()
            self._waiting -= 1
            return _WAIT if self._waiting else _COMPLETE
        if isinstance(event, Refused):
            return self._refused(job, event.code, now_ns)
        if isinstance(event, Lost):
            self.aborted = _LOST
            return self.skip(job, _LOST)
        if isinstance(event, TimedOut):
            reason = f"no answer within {self.device.timeout_ns // 1_000_000} ms"
            if self.device.patience is not None:
                self.device.patience.silent()
        else:
            assert isinstance(event, Mismatched)
            reason = f"wrong answer: found {event.found}, expected {event.expected}"
        self.device.health.failed(reason, now_ns, sent_ns=job.sent_ns)
        if isinstance(event, Mismatched) and event.is_misshapen and self._is_last_attempt(job):
            verdict = self._misshapen(job, reason, now_ns)
            if verdict is not None:
                return verdict
        # One that never spoke lets the others go first: then it shows whether anybody is there at all.
        return self._once_more(job, is_now=self.device.health.has_answered)

    def cut(self, job: ReadJob, now_ns: int) -> Verdict:
        """A connection was closed instead of an answer, and not for the first time."""
        self.device.health.failed(
            "the connection is closed instead of an answer", now_ns, sent_ns=job.sent_ns
        )
        return self._once_more(job, is_now=False)

    def _is_last_attempt(self, job: ReadJob) -> bool:
        return job.attempts >= self.device.attempts or self.device.health.is_demoted

    def _misshapen(self, job: ReadJob, reason: str, now_ns: int) -> Verdict | None:
        """An answer of another length, say: some devices cut long ones short. None where all are so."""
        if not job.is_probe and self._plan.narrower(job.block.block):
            self.device.health.answered()
            return self._narrow(job, now_ns)
        if not self.first_ns:
            return None
        self.device.health.answered()
        self._note_fault(job, reason, now_ns)
        return self.skip(job, q.BAD | q.DEVICE_FAILURE)

    def _once_more(self, job: ReadJob, *, is_now: bool) -> Verdict:
        """Ask again, within the attempts; after them the device is lost."""
        if not self._is_last_attempt(job):
            job.attempts += 1
            return Verdict(now=(job,)) if is_now else Verdict(later=(job,))
        self.aborted = _LOST
        return self.skip(job, _LOST)

    def skip(self, job: ReadJob, quality: Quality) -> Verdict:
        """The request was not answered and will not be asked again in this run."""
        if not job.is_probe:
            job.block.fail(quality)
        return self._one_less()

    def finish(self) -> None:
        """The run is complete: make the assembly ready for its batch."""
        if self._has_learned:
            self.assembly.set_blocks(self._run, missing=self._missing())
        device = self.device
        if self.aborted:
            return
        if self._refused_wait_ns and not self.complaint:
            self._refused_wait_ns = 0
            self._was_good = False
            _log.info(
                "device refuses nothing any more", extra={"device": device.name, "scan": self.layout.scan}
            )
        if device.health.reason:
            device.health.reason = next((scan.complaint for scan in device.scans if scan.complaint), "")

    @property
    def refused_again_ns(self) -> int | None:
        """When to ask again for what is refused; None where nothing is."""
        return self._refused_again_ns if self._refused_wait_ns else None

    def _note_refusal(self, job: ReadJob, now_ns: int) -> None:
        """Something is refused that was not before: a device that boots may do so for a moment."""
        self._was_good = self._was_good or bool(job.block.raw)
        self._refused_wait_ns = REFUSED_FIRST_NS
        self._refused_again_ns = now_ns + REFUSED_FIRST_NS

    @property
    def complaint(self) -> str:
        """What this scan cannot read, for people; empty where it reads all."""
        for block, reason in self._faults.items():
            return f"{block.span}: {reason}"
        for column in sorted(self._plan.dead_columns):
            return f"{self.layout.points[column].name}: the device has no such address"
        return ""

    def settle(self) -> None:
        """The batch was made: use what was learned from the next run on."""
        if self._has_learned:
            self._install()

    # Refusals

    def _refused(self, job: ReadJob, code: int, now_ns: int) -> Verdict:
        device = self.device
        if code in _UNREACHABLE:
            device.health.failed(pdu.meaning(code), now_ns, sent_ns=job.sent_ns, is_refusal=True)
            return self._once_more(job, is_now=False)
        device.health.answered()
        is_part_refused = code == ExceptionCode.ILLEGAL_DATA_VALUE and bool(
            self._plan.narrower(job.block.block)
        )
        if code == ExceptionCode.ILLEGAL_DATA_ADDRESS or (is_part_refused and not job.is_probe):
            return self._narrow(job, now_ns)  # with 3, some devices mean that so many are too many
        if code in _BUSY and job.attempts < device.attempts:
            job.attempts += 1
            return Verdict(later=(job,))
        device.health.failure_count += 1
        if code == ExceptionCode.ILLEGAL_DATA_VALUE and self._plan.is_learning:
            self._learn(self._plan.accepted(job.block.block))  # refused alone: it is read apart from now on
        self._note_fault(job, read_refused(code, job.block.block.table), now_ns)
        return self.skip(job, q.BAD | (q.CONFIG_FAULT if code in _MAP_FAULT else q.DEVICE_FAILURE))

    def _narrow(self, job: ReadJob, now_ns: int) -> Verdict:
        """A part is refused: read the block in halves, in this very run, until the culprit is alone."""
        before = self._plan
        after = before.refused(job.block.block)
        self._was_good = self._was_good or bool(job.block.raw)  # its halves are read for the first time
        if len(after.dead_columns) > len(before.dead_columns):  # asked just now
            after = msgspec.structs.replace(after, probed_ns=now_ns)
            self._note_refusal(job, now_ns)
        self._learn(after)
        if job.is_probe:
            return self._one_less()
        if job.block in self._run:
            self._run.remove(job.block)
        # Not only the plan's own halves: with several in flight, it may have been laid anew meanwhile.
        jobs = tuple(ReadJob(self, self._block_read(block)) for block in self._plan.narrower(job.block.block))
        if jobs:
            self._run += [part.block for part in jobs]
            self._waiting += len(jobs) - 1
            self._has_learned = True
            return Verdict(now=jobs)
        for column in job.block.columns:
            if column in self._plan.dead_columns:
                self._log_hole(column)
        if not self._plan.dead_columns.issuperset(job.block.columns):
            job.block.fail(q.BAD | q.NO_SUCH_ADDRESS)
            self._run.append(job.block)
        return self._one_less()

    def _learn(self, plan: Plan) -> None:
        if plan is not self._plan:
            self._use(plan)
            self._has_learned = True

    def _use(self, plan: Plan) -> None:
        self._plan = plan
        self._is_learning, self._has_refusals = plan.is_learning, plan.has_learned  # asked for each answer

    def _missing(self) -> dict[int, Quality]:
        return dict.fromkeys(self._plan.dead_columns, q.BAD | q.NO_SUCH_ADDRESS)

    def _install(self) -> None:
        # Where a search is open the plan still has refused blocks' halves only: all of it is readable.
        blocks = [self._block_read(block) for block in self._plan.blocks]
        self._compiled = {read.block: read for read in blocks}
        self.assembly.set_blocks(blocks, missing=self._missing())

    def _block_read(self, block: Block) -> BlockRead:
        read = self._compiled.get(block)
        if read is None:
            request = pdu.read(block.table, start=block.start, count=block.count)
            decode, singles, lanes = self._compile_decode(block)
            read = BlockRead(
                block=block,
                pdu=request,
                decode=decode,
                columns=block.columns,
                singles=singles,
                lanes=lanes,
            )
            self._compiled[block] = read
        return read

    def _one_less(self) -> Verdict:
        self._waiting -= 1
        return _WAIT if self._waiting else _COMPLETE

    # What people are told, once

    def _log_hole(self, column: int) -> None:
        point = self.layout.points[column]
        self.device.health.reason = f"{point.name}: the device has no such address"
        _log.warning(
            "device refuses this address, its tag is bad and the others are read without it",
            extra={"device": self.device.name, "tag": point.tag},
        )

    def _note_fault(self, job: ReadJob, reason: str, now_ns: int) -> None:
        block = job.block.block
        if block not in self._faults:
            self._note_refusal(job, now_ns)
        self.device.health.reason = f"{block.span}: {reason}"
        if self._faults.get(block) != reason:
            self._faults[block] = reason
            _log.warning(
                "device refuses to read",
                extra={"device": self.device.name, "block": str(block.span), "reason": reason},
            )
