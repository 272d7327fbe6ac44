"""The state machine of one record: observe the trigger, read, store, acknowledge.

With an acknowledgement, the device holds the state of the handshake: a trigger that differs from its
acknowledgement is read again after each interruption. If `last_record` shows that it has a record already,
the new one is dropped if a counter proves that, and is marked otherwise. A confirmed write is not trusted:
the two tags are compared at every scan.
The handshake pauses while the acknowledgement has a foreign value; see `acknowledgement_guard`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.values import duration_text
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, all_columns
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import CommandResult
from gateway.core.contracts.resume import ServicePositions
from gateway.core.point import Point, Priority, Value, ValueType
from gateway.features.records.acknowledgement_guard import AcknowledgementGuard
from gateway.features.records.acknowledgement_writes import AcknowledgementWrites
from gateway.features.records.failure_tag import FailureTag
from gateway.features.records.fresh_read import Sample, rows_of
from gateway.features.records.last_record import LastRecord
from gateway.features.records.plan import RecordPlan, Source
from gateway.features.records.progress import Progress
from gateway.features.records.reader import Moment, Reader, ReadResult, watch
from gateway.features.records.trigger_address import TriggerAddress
from gateway.features.records.trigger_file import TriggerFile
from gateway.pipeline.flow.hub import Hub

RETRY_DELAYS_S: Final = (0.5, 1.0, 2.0, 5.0, 10.0)  # after successive failures; the last one repeats
_TAKEOVER_CHECK_S: Final = 0.5
STORAGE_CHECK_S: Final = 0.25
_BLOCKED: Final = "reading is paused because the journal is full"


class RecorderPorts(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of the gateway that a recorder uses."""

    hub: Hub
    reader: Reader
    clock: Clock
    write: Callable[[str, str, Value, str], Awaitable[CommandResult]]  # (device, tag, value, issuer)
    journal_failure: Callable[[], str]  # why the journal no longer stores anything, or ""
    triggers: TriggerFile
    positions: ServicePositions
    may_write: Callable[[], bool] = lambda: True  # False on a gateway of a pair that is not active


def record_batch(plan: RecordPlan, samples: Sequence[Sample], clock: Clock, *, may_repeat: bool) -> Batch:
    """Return a record with the current time."""
    qualities = [q.of_value(sample.quality) for sample in samples]
    return Batch(
        layout=plan.layout,
        values=tuple([sample.value for sample in samples]),
        quality=tuple(map(q.as_possible_repeat, qualities) if may_repeat else qualities),
        columns=all_columns(len(samples)),
        kind=BatchKind.EVENT,  # events pass every deadband and rate limit
        cause=BatchCause.EVENT,
        received_ns=clock.wall_ns(),
        monotonic_ns=clock.monotonic_ns(),
    )


class Recorder:
    """Produces the records of one trigger, one at a time."""

    def __init__(
        self, plan: RecordPlan, ports: RecorderPorts, progress: Progress, level: Value = None
    ) -> None:
        """`level` is the trigger's last level under the previous configuration, or None."""
        self.plan: Final = plan
        self.progress: Final = progress
        self.level = level  # the trigger's last usable value; for `rise`, as a boolean
        self._ports: Final = ports
        self._has_handshake: Final = plan.acknowledge is not None
        self._is_observed = False  # the trigger has a usable value now
        self._due: Moment | None = None  # a trigger whose tags have not been read
        self._level_before_due = level  # the level to continue from if that was another variable's change
        self._address: Final = TriggerAddress(lambda: ports.reader.found_addresses(plan.trigger), ports.clock)
        self._version = 0  # increases whenever the trigger changes, is lost or returns
        self._stored = -1  # the version whose record is on disk
        self._writable = -1  # the version that can be acknowledged without reading the acknowledgement first
        self._settled = -1  # the version that needs no step, unless a reading shows that the tags differ
        self._writes = AcknowledgementWrites()  # for the current version
        self.last_record: Final = LastRecord(ports.positions, plan.handshake)
        self._failures = 0  # successive failures
        self._guard: Final = AcknowledgementGuard(is_on_rise=plan.spec.is_on_rise)
        self._failure_tag: Final = FailureTag(plan.failure, ports.reader, self._send)
        self._changed_ns = 0  # when the trigger reached its level
        self._is_incomplete = False  # the last record has an invalid value
        self._was_standby = False  # since the last interruption began, so the partner has served the trigger
        self._wake: Final = asyncio.Event()
        self._is_between_steps: Final = asyncio.Event()  # cleared from storing until the acknowledgement
        self._is_between_steps.set()
        self._watches: list[Callable[[], None]] = []  # calling one ends it

    def attach(self) -> None:
        """Start observing the trigger and the acknowledgement."""
        column, snapshot = self.plan.trigger.column, self._ports.hub.image.snapshot
        self._watches = [watch(snapshot(column.layout), self._on_batch)]
        if (tag := self.plan.acknowledge) is not None:
            on_batch = partial(self._on_acknowledgement, tag.column.number)
            self._watches.append(watch(snapshot(tag.column.layout), on_batch))
        self._observe(self._ports.reader.current(column), self._now())
        if tag is not None:
            self._check_acknowledgement(self._ports.reader.current(tag.column))

    async def finish(self, timeout_s: float) -> None:
        """Give a record that has been read the time to be stored and acknowledged."""
        await wait_at_most(timeout_s, self._is_between_steps)

    def detach(self, reason: str) -> None:
        """Stop observing the tags, after `run` was cancelled."""
        for unwatch in self._watches:
            unwatch()
        for missed in self._address.take_misses(is_final=True):
            self.progress.miss(missed)
        if self._due is not None and not self._has_handshake:
            self.progress.miss(reason)
        self.progress.obstacle, self.progress.counts.step = "", "idle"

    def check_journal(self) -> None:
        """Treat a pause of all reading as an interruption. The tags keep their quality during it."""
        for reason in self._address.take_misses():
            self.progress.miss(reason)
        if self._ports.hub.is_blocked():
            self._interrupt(_BLOCKED)
        elif self.progress.interruption.endswith(_BLOCKED) and self.level is not None:
            self._observe(self._ports.reader.current(self.plan.trigger.column), self._now())

    # The trigger

    def _on_batch(self, batch: Batch) -> None:
        spec = self.plan.spec
        for _, sample in rows_of(batch, (self.plan.trigger.column.number,)):
            if batch.cause is not BatchCause.HISTORY:
                self._observe(sample, self._moment_of(batch))
            elif sample.is_current and (sample.value or not spec.is_on_rise) and not self._is_partners():
                self.progress.miss(f"the device reported an earlier change of {spec.trigger} too late")

    def _is_standby(self) -> bool:
        return self._has_handshake and not self._ports.may_write()

    def _is_partners(self) -> bool:
        """Return whether a trigger from the last interruption was the partner's to serve."""
        return self._was_standby or self._is_standby()

    def _moment_of(self, batch: Batch) -> Moment:
        is_scan = batch.kind is BatchKind.SCAN and batch.read_ns is None and batch.part is None
        message = batch if batch.layout in self.plan.pushed else None
        return Moment(batch.monotonic_ns, batch.layout if is_scan else None, message)

    def _observe(self, sample: Sample, moment: Moment) -> None:
        spec = self.plan.spec
        if not sample.is_current:
            if sample.is_disabled:
                self.progress.interruption = self.progress.obstacle = ""
            is_neutral = sample.is_disabled or q.is_awaited(sample.quality)
            self._interrupt("" if is_neutral else f"{spec.trigger} is {q.describe(sample.quality)}")
            return
        if self._address.has_moved():
            if self._due is not None:
                self._due, self.level = None, self._level_before_due
            self._interrupt("")
        if self._due is None:
            self._level_before_due = self.level
        before, was_observed = self.level, self._is_observed
        level = bool(sample.value) if spec.is_on_rise else sample.value
        if was_observed and level == before:
            return
        self.last_record.follow(level)
        if level != before:
            self._changed_ns = self._ports.clock.monotonic_ns()
            self._failure_tag.begin_cycle()
        self.level, self._is_observed, self.progress.interruption = level, True, ""
        self._advance()
        self._guard.expect_earlier_writes(level)
        if before is None and level and spec.is_on_rise and not self._has_handshake:
            self.progress.note("the trigger of a record is already set at the start, which makes no record")
        if before is not None and level != before:
            self._on_edge(moment, was_observed=was_observed)

    def _on_edge(self, moment: Moment, *, was_observed: bool) -> None:
        is_on_rise = self.plan.spec.is_on_rise
        is_fall = is_on_rise and not self.level
        if self._due is not None and (self._has_handshake or not is_fall):
            self._due = None
            reason = f"the trigger {'fell' if is_fall else 'fired again'} before the tags were read"
            if not (self._is_standby() or self._address.hold_miss(reason)):
                self.progress.miss(reason)
        if is_fall:
            self._writable = self._version if was_observed and not self._guarded() else -1
        # A device that restarts resets its counter and the acknowledgement: `_acknowledge` compares them.
        elif is_on_rise or was_observed or not self._has_handshake:
            self._due = moment

    def _interrupt(self, reason: str) -> None:
        if reason:
            self.progress.interrupt(reason)
        if self._is_observed:
            self._is_observed, self._was_standby = False, self._is_standby()
            self._advance()

    def _advance(self) -> None:
        if self._writes.may_have_arrived:  # the trigger has its record, and was only being read again
            self._due = None
        self._version += 1
        self._failures, self._writes = 0, AcknowledgementWrites()
        self._wake.set()

    # The acknowledgement

    def resume(self) -> None:
        """End a pause and allow more writes, because an operator has reloaded the gateway."""
        if self._writes.is_reported:
            self._writes.allow_more()
            self._unsettle()
        self._end_pause()

    def _end_pause(self) -> None:
        if self.progress.is_paused:
            self.progress.resume()
            self._wake.set()

    def on_written(self, value: Value) -> None:
        """Allow a value that a command, from any source, may have written to the acknowledgement tag."""
        self._guard.expect(value)
        if value == self.progress.foreign:  # the device showed it before the command had ended
            self._end_pause()

    def _check_acknowledgement(self, sample: Sample) -> None:
        """Pause the handshake at a foreign value, and resume it at 0."""
        assert self.plan.acknowledge is not None
        if not self._ports.may_write():  # the partner writes it
            self._guard.restart()
            return
        if not sample.is_current:
            return
        if self._is_observed:
            self._guard.expect_earlier_writes(self.level)
        if self._guard.is_foreign(sample.value):
            self.progress.pause(self.plan.acknowledge.column.point.name, sample.value)
            self._due = None
            self._advance()
        elif not sample.value:
            self._end_pause()

    def _on_acknowledgement(self, column: int, batch: Batch) -> None:
        """Check for a foreign value, and that the acknowledgement still matches the trigger."""
        if batch.cause is BatchCause.HISTORY:
            return
        for _, sample in rows_of(batch, (column,)):
            if not batch.is_retained:
                self._check_acknowledgement(sample)
            self._compare(sample, batch)

    def _compare(self, acknowledgement: Sample, batch: Batch | None = None) -> None:
        """Resume a settled handshake if the tags differ, unless the device may yet show the last write."""
        writes = self._writes
        if self._settled != self._version or not acknowledgement.is_current or writes.is_withheld:
            return
        if self._matches(acknowledgement):
            if writes.is_reported:
                writes.is_reported, self.progress.obstacle = False, ""
        elif writes.shown_by_ns is None and not writes.is_reported:
            self._unsettle(batch)

    def _unsettle(self, _batch: Batch | None = None) -> None:
        """Have both tags read again. The batch, if any, has shown that they differ."""
        self._settled = -1
        self._wake.set()

    def _matches(self, acknowledgement: Sample) -> bool:
        value = acknowledgement.value
        return (bool(value) if self.plan.spec.is_on_rise else value) == self.level

    def _is_reset(self) -> bool:
        """Return whether the device has set both its counter and the acknowledgement to 0."""
        return not (self.plan.spec.is_on_rise or self.level) and self._is_acknowledged()

    def _is_acknowledged(self) -> bool:
        """Return whether the last reading of the acknowledgement matches the trigger."""
        if self.plan.acknowledge is None:
            return False
        acknowledgement = self._ports.reader.current(self.plan.acknowledge.column)
        return acknowledgement.is_current and self._matches(acknowledgement)

    def _guarded(self) -> list[Source]:
        """Return the acknowledgement if a read before the next step could change that step.

        It could show a foreign value, a reset or a late write, and may be scanned less often than the
        trigger. If it is unreadable, the record is stored without it.
        """
        tag, reader = self.plan.acknowledge, self._ports.reader
        if tag is None or not all(map(reader.is_polled, tag.reads)):
            return []
        is_bit = tag.column.point.type is ValueType.BOOL
        if is_bit and (self.plan.spec.is_on_rise or self.level) and not self._writes.may_have_arrived:
            return []
        return [tag] if reader.current(tag.column).is_current else []

    # The steps

    async def run(self) -> None:
        """Serve triggers until cancelled."""
        while True:
            self._wake.clear()
            if self._is_standby():
                # The partner serves the trigger. After a takeover, the acknowledgement shows whether it did.
                self.progress.resume()
                self._guard.restart()
                self._failure_tag.forget()
                self._was_standby = True
                self.last_record.assume(self.level if self._is_observed else None)
                await self._suspend()
            elif self.progress.is_paused:
                await self._suspend()
            elif self._due is not None and (self._is_observed or not self._has_handshake):
                await self._record(self._due)
            elif self.plan.acknowledge is not None and self._is_observed and self._settled != self._version:
                await self._acknowledge(self.plan.acknowledge)
            else:
                await self._idle()

    async def _idle(self) -> None:
        """Wait for a change, or compare the tags once the device has had the time to show a write."""
        self.progress.counts.step = "idle"
        self._is_between_steps.set()
        if self._writes.is_withheld:
            await self._failure_tag.show(has_failed=True)
        tag, reader, shown_by_ns = self.plan.acknowledge, self._ports.reader, self._writes.shown_by_ns
        if tag is None or shown_by_ns is None:
            await self._wake.wait()
        elif (left_ns := shown_by_ns - self._ports.clock.monotonic_ns()) > 0:
            await wait_at_most(left_ns / NS_PER_S, self._wake)
        else:
            self._writes.shown_by_ns = None
            # The next scan may be far off. The last message of other devices may be from before the write.
            if all(reader.is_polled(column) or column.layout in self.plan.lasting for column in tag.reads):
                self._compare(reader.current(tag.column))

    async def _suspend(self) -> None:
        """Wait briefly without serving the trigger. The handshake resumes by comparing the two tags."""
        self._due, self._writable, self._settled = None, -1, -1
        self._writes.allow_more()
        self.progress.counts.step, self.progress.obstacle = "idle", ""
        self._is_between_steps.set()
        await wait_at_most(_TAKEOVER_CHECK_S, self._wake)

    async def _record(self, moment: Moment) -> None:
        """Read the tags of a trigger and store them. With a handshake, a failed read leaves it due."""
        plan, progress, version, writes = self.plan, self.progress, self._version, self._writes

        def is_wanted() -> bool:
            return self._due is moment and (version == self._version or not self._has_handshake)

        result = await self._read([*plan.fields, *self._confirmation(), *self._guarded()], moment, is_wanted)
        if result is None:
            return
        if self._is_reset() or (writes.may_have_arrived and self._is_acknowledged()):
            self._due, self._settled, progress.obstacle = None, version, ""
            return
        samples, handshake = result.samples[: len(plan.fields)], result.samples[len(plan.fields) :]
        self._is_incomplete = bool(result.failure)
        if result.failure:
            progress.counts.failed_reads_total += 1
            if self._has_handshake and not (result.is_final and all(tag.is_current for tag in handshake)):
                await self._tell_if_overdue()
                await self._fail("cannot read a record", result.failure, version)
                if self._due is moment:
                    self._due = self._now()
                return
            progress.counts.incomplete_total += 1
            progress.lose("a record is incomplete", result.failure)
        self._due, progress.obstacle = None, ""
        if await self._store(samples):
            self._stored = self._writable = version

    async def _store(self, samples: Sequence[Sample]) -> bool:
        """Put a record into the journal unless that has it, and return whether it is on disk."""
        hub, progress, last, level = self._ports.hub, self.progress, self.last_record, self.level
        progress.counts.step = "storing"
        self._is_between_steps.clear()
        writes, is_equal = self._writes, last.has_values(level, samples)
        # A set bit or a count of 1 identifies no cycle: it can also be the first of a restarted device.
        is_new = not is_equal or level == 1
        # A device holds its values until the acknowledgement, so other values after it are another cycle's.
        may_repeat = is_equal or (last.has_level(level) and not writes.confirmed)
        batch = record_batch(self.plan, samples, self._ports.clock, may_repeat=may_repeat)
        try:
            while hub.is_blocked():
                progress.fail("cannot store a record", "the journal is full")
                await self._tell_if_overdue()
                await asyncio.sleep(STORAGE_CHECK_S)
        except asyncio.CancelledError:
            progress.miss("the record was stopped before it could be stored")
            raise
        committed = asyncio.Event()
        if not self._has_handshake:
            hub.put(batch).on_commit(committed.set)
        elif is_new:
            last.put(level, batch, samples).on_commit(committed.set)
            last.follow(self.level)  # it may have changed while the journal was full
        else:
            hub.on_commit(Priority.NORMAL, committed.set)
        hub.commit_soon()
        while not (failure := self._ports.journal_failure()) and not committed.is_set():
            await wait_at_most(STORAGE_CHECK_S, committed)
            if not committed.is_set() and hub.is_blocked():
                progress.fail("cannot store a record", "the journal is full")
                await self._tell_if_overdue()
        if failure:  # the record was delivered live at most; repeating it would not store it
            self._withhold(failure)
            return False
        progress.counts.stored_total += is_new
        writes.is_counted &= not is_new
        progress.obstacle = ""
        return True

    async def _tell_if_overdue(self) -> None:
        """Set the failure tag if the trigger has waited for its record for `timeout`."""
        has_fallen = self.plan.spec.is_on_rise and not self.level
        is_waiting = not (has_fallen or self.progress.is_paused or self._is_standby())
        if is_waiting and self._ports.clock.monotonic_ns() - self._changed_ns >= self.plan.spec.timeout_ns:
            await self._failure_tag.show(has_failed=True)  # the record reports the cause, not this write

    def _withhold(self, failure: str) -> None:
        """Leave the trigger unacknowledged, because the journal has failed."""
        if self._due is None:
            self._settled, self._writes.is_withheld = self._version, True
        self.progress.fail("cannot store a record", failure)

    async def _acknowledge(self, tag: Source) -> None:
        """Make the acknowledgement follow the trigger, or find that the trigger still needs a record."""
        version, progress, writes = self._version, self.progress, self._writes
        is_reset = self.plan.spec.is_on_rise and not self.level
        if self._writable != version:
            sources = [tag, *self._confirmation()]
            result = await self._read(sources, self._now(), lambda: self._version == version)
            if result is None:
                return
            if result.failure:
                progress.counts.failed_reads_total += 1
                await self._fail("cannot read the handshake of a record", result.failure, version)
                return
            if self._matches(result.samples[0]):
                if not is_reset or await self._prepare_failure_tag(has_failed=False):
                    self._settled, progress.obstacle = version, ""
                return
            if writes.is_exhausted:
                self._report_overwritten(tag, result.samples[0].value)
                return
            if writes.confirmed:
                progress.note("the acknowledgement differs from the trigger after a confirmed write")
            if not is_reset and self._stored != version:
                self._due = self._now()
                return
        if await self._prepare_failure_tag(has_failed=self._is_incomplete and not is_reset):
            await self._write_acknowledgement(tag.column.point, is_reset=is_reset)

    async def _prepare_failure_tag(self, *, has_failed: bool) -> bool:
        """Make the failure tag right before the device may continue. Return whether the step can go on."""
        version = self._version
        if (reason := await self._failure_tag.show(has_failed=has_failed)) is not None:
            self._writable = -1
            self.progress.counts.failed_acknowledgements_total += 1
            await self._fail("cannot acknowledge a record", reason, version)
        return reason is None and version == self._version

    def _report_overwritten(self, tag: Source, value: Value) -> None:
        self._settled, self._writes.is_reported = self._version, True
        self.progress.counts.failed_acknowledgements_total += 1
        causes = "overwrites it"
        if self.plan.spec.is_on_rise and self.level:
            causes += " or sets the trigger again before the gateway has cleared it"
        self.progress.fail(
            "cannot acknowledge a record",
            f"{tag.column.point.name} is still {value!r} after {self._writes.confirmed} "
            f"confirmed writes, expected {self.level!r} within "
            f"{duration_text(self.plan.within_ns)}: check whether the device's program {causes}, or "
            "raise its `write.within`; then reload the gateway",
        )

    async def _write_acknowledgement(self, point: Point, *, is_reset: bool) -> None:
        version, level, progress, writes = self._version, self.level, self.progress, self._writes
        is_on_rise = self.plan.spec.is_on_rise
        self._writable, progress.counts.step = -1, "acknowledging"
        written = int(bool(level)) if is_on_rise and point.type is not ValueType.BOOL else level
        self._guard.expect(written)
        outcome = await self._write(point, written)
        if is_on_rise and level and not outcome.outcome.is_unexecuted:
            # The device may clear both tags and set the trigger again between two scans.
            self._stored, writes.may_have_arrived = -1, True
        if outcome.outcome.is_confirmed:
            self._settled, progress.obstacle = version, ""
            progress.counts.acknowledged_total += not (is_reset or writes.is_counted)
            writes.confirmed, writes.is_counted = writes.confirmed + 1, True
            writes.shown_by_ns = self._ports.clock.monotonic_ns() + self.plan.within_ns
        else:
            progress.counts.failed_acknowledgements_total += 1
            reason = f"{point.name} = {written!r} is {outcome.outcome.value}: {outcome.reason}"
            await self._fail("cannot acknowledge a record", reason, version)

    async def _write(self, point: Point, value: Value) -> CommandResult:
        """Write the acknowledgement."""
        return await self._send(point, value)

    async def _send(self, point: Point, value: Value) -> CommandResult:
        return await self._ports.write(point.device, point.tag, value, f"record:{self.plan.spec.name}")

    def _confirmation(self) -> list[Source]:
        """Return the trigger if it must be read with the tags, to notice that the device has withdrawn it."""
        trigger = self.plan.trigger
        is_polled = all(map(self._ports.reader.is_polled, trigger.reads))
        return [trigger] if self._has_handshake and is_polled else []

    async def _read(
        self, sources: Sequence[Source], since: Moment, is_wanted: Callable[[], bool]
    ) -> ReadResult | None:
        self.progress.counts.step = "reading"
        self._is_between_steps.set()

        async def report(reason: str) -> None:
            self.progress.counts.failed_reads_total += 1
            self.progress.fail("cannot read a record", reason)
            if self._due is not None:
                await self._tell_if_overdue()

        return await self._ports.reader.read(
            sources,
            since,
            timeout_ns=self.plan.spec.timeout_ns,
            limits_whole_read=self.plan.spec.limits_whole_read,
            on_overdue=report if self._has_handshake else None,
            wake=self._wake,
            is_wanted=is_wanted,
            lasting=self.plan.lasting,
        )

    async def _fail(self, message: str, reason: str, version: int) -> None:
        """Report a failure, and wait until it is time to retry or the trigger has changed."""
        self.progress.fail(message, reason)
        self._is_between_steps.set()
        delay_s = RETRY_DELAYS_S[min(self._failures, len(RETRY_DELAYS_S) - 1)]
        self._failures += 1
        if self._version == version:
            self._wake.clear()
            await wait_at_most(delay_s, self._wake)

    def _now(self) -> Moment:
        return Moment(self._ports.clock.monotonic_ns())
