"""Adds the handshake to the records that messages trigger.

Every trigger gets its record from the queue. Only the trigger that still stands is acknowledged, by the same
state machine as for a polled device.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from gateway.aio.tasks.waiting import wait_at_most
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause
from gateway.core.command import CommandResult
from gateway.core.point import Point, Value
from gateway.core.snapshot import reading_of
from gateway.features.records.fresh_read import Sample
from gateway.features.records.message_recorder import MessageRecorder, WaitingRecord
from gateway.features.records.message_values import ABSENT, MANUAL
from gateway.features.records.plan import Column, RecordPlan, Source
from gateway.features.records.progress import Progress
from gateway.features.records.reader import Moment, ReadResult
from gateway.features.records.recorder import RETRY_DELAYS_S, STORAGE_CHECK_S, Recorder, RecorderPorts
from gateway.features.records.trigger_file import TriggerState
from gateway.pipeline.flow.streams.messages import Message


def _is_retained(moment: Moment) -> bool:
    return moment.message is not None and moment.message.is_retained


def _unusable(plan: RecordPlan, record: WaitingRecord) -> list[Sample]:
    pairs = zip(plan.fields, record.samples, strict=True)
    samples = [sample or ABSENT for field, sample in pairs if field.reads]
    return [sample for sample in samples if sample.has_invalid_part or sample.quality & (q.BAD | MANUAL)]


def _is_complete(plan: RecordPlan, record: WaitingRecord) -> bool:
    """Return whether a record has all that the device can give. That includes invalid values."""
    return all(
        sample.is_invalid or not sample.quality & (q.BAD | MANUAL) for sample in _unusable(plan, record)
    )


class _Acknowledger(Recorder):
    """Runs the handshake. It makes a record itself only if the queue has no complete one for the trigger."""

    standing: WaitingRecord | None = None  # the record of the trigger's current level
    is_resumed = True  # the trigger was not observed before its last message
    _is_complete: bool | None = None  # whether that record is complete; None until it is on disk
    is_open = False  # the trigger has changed in a message that was not retained, and is not acknowledged yet
    _first: Moment | None = None  # where the reads for the current level start, if earlier messages count

    def attach(self) -> None:
        """Start observing. After a reload, the last messages count, as the device may send no more."""
        super().attach()
        if self._is_observed and self._is_acknowledged():
            self._settled = self._version
        elif self._is_observed and self.is_open:
            layout, number = self.plan.trigger.column
            self._first = Moment(reading_of(self._ports.hub.image.snapshot(layout), number).monotonic_ns)

    def expect(self, record: WaitingRecord | None) -> None:
        """Set the record of the trigger's current level."""
        self.standing, self._is_complete = record, None

    def on_stored(self, record: WaitingRecord) -> None:
        """Note that a record is on disk."""
        if record is self.standing:
            self._is_complete = _is_complete(self.plan, record)
            if self._is_complete and self.last_record.has_level(self.level):
                self.last_record.confirm(self.level, record.samples)
            self._wake.set()

    def on_repeated(self, *, is_incomplete: bool) -> None:
        """Note that the trigger's current level has a record on disk from before an interruption."""
        self._stored, self._is_incomplete = self._version, is_incomplete

    def _on_batch(self, batch: Batch) -> None:
        if batch.cause is not BatchCause.HISTORY:  # the queue records a late trigger
            super()._on_batch(batch)

    def _observe(self, sample: Sample, moment: Moment) -> None:
        self.is_resumed = not self._is_observed
        version = self._version
        super()._observe(sample, moment)
        if self.is_resumed or _is_retained(moment):
            self._start_next_read_at(moment)
        elif self._version != version:
            self._first = None

    def _unsettle(self, batch: Batch | None = None) -> None:
        if batch is not None:
            self._start_next_read_at(self._moment_of(batch))
        super()._unsettle(batch)

    def _start_next_read_at(self, moment: Moment | None) -> None:
        if moment is not None and _is_retained(moment):  # a stored copy does not show that the device waits
            moment = Moment(moment.monotonic_ns + 1)
        self._first = moment

    def _on_edge(self, moment: Moment, *, was_observed: bool) -> None:
        self._due = None  # the earlier trigger is not missed
        super()._on_edge(moment, was_observed=was_observed)

    def _interrupt(self, reason: str) -> None:
        if self._is_observed:
            self.expect(None)  # the device may move on
        super()._interrupt(reason)

    async def _read(
        self, sources: Sequence[Source], since: Moment, is_wanted: Callable[[], bool]
    ) -> ReadResult | None:
        """Also accept the messages since `_first`, because a device that waits may send no other."""
        first = self._first
        start = first or since
        newest = Moment(start.monotonic_ns)  # without the message, whose values would hide newer ones
        result = await super()._read(
            sources, newest if sources[0] is self.plan.acknowledge else start, is_wanted
        )
        if result is not None and result.failure and self._first is first:
            self._first = newest  # a message may arrive before the next attempt
        return result

    async def _acknowledge(self, tag: Source) -> None:
        await super()._acknowledge(tag)
        self.is_open &= self._settled != self._version

    async def _write(self, point: Point, value: Value) -> CommandResult:
        # A reply among queued messages leaves the outcome unknown. The next read must accept it.
        self._first = Moment(self._now().monotonic_ns + 1)
        return await super()._write(point, value)

    async def _record(self, moment: Moment) -> None:
        if self.standing is None or self._is_complete is False or self._writes.may_have_arrived:
            await super()._record(moment)
        elif failure := self._ports.journal_failure():
            self._due = None
            self._withhold(failure)
        elif self._is_complete:
            self._due, self._stored, self._writable = None, self._version, self._version
            self._is_incomplete = bool(_unusable(self.plan, self.standing))
            self.progress.obstacle = ""
        else:
            self._is_between_steps.clear()
            if None not in self.standing.samples:
                self._ports.hub.commit_soon()
            await self._tell_if_overdue()
            await wait_at_most(STORAGE_CHECK_S, self._wake)


class MessageHandshake(MessageRecorder):
    """Queues the triggers of a record with `acknowledge`. A standing one waits until its tags are read."""

    def __init__(
        self, plan: RecordPlan, ports: RecorderPorts, progress: Progress, saved: TriggerState | None
    ) -> None:
        super().__init__(plan, ports, progress, saved)
        self._acknowledger: Final = _Acknowledger(plan, ports, progress)
        self._acknowledger.is_open = self._is_saved_open = self._state.is_unacknowledged
        self._is_newest = False  # the message that is being processed has changed the current level
        self._of_level: WaitingRecord | None = None  # the record of that level, even after an interruption
        self._failed: list[ReadResult] = []  # the last failed reads of `_retried`
        self._retried: WaitingRecord | None = None
        self._may_be_idle = False  # that message has a first or reset counter
        self._held: WaitingRecord | None = None  # its record, until the acknowledgement tag is known
        self._stall = ""  # the obstacle that `_report_stall` has set

    def state(self) -> TriggerState:
        """Return the state to save, which also says whether the device may be waiting."""
        return msgspec.structs.replace(super().state(), is_unacknowledged=self._acknowledger.is_open)

    def attach(self) -> None:
        """Start observing the trigger for the handshake."""
        self._acknowledger.attach()

    async def finish(self, timeout_s: float) -> None:
        """Give the records the time to be stored and acknowledged."""
        await asyncio.gather(super().finish(timeout_s), self._acknowledger.finish(timeout_s))

    def detach(self, reason: str) -> None:
        """End the handshake, and stop waiting for other tags."""
        self._acknowledger.detach(reason)
        super().detach(reason)
        self._save_if_closed()

    def resume(self) -> None:
        """End a pause of the handshake, during which messages still get their records."""
        self._acknowledger.resume()

    def on_written(self, value: Value) -> None:
        """Allow a value that a command may have written to the acknowledgement tag."""
        self._acknowledger.on_written(value)

    def check_journal(self) -> None:
        """Report a pause of all reading, a stalled handshake, and a state that cannot be saved."""
        self._acknowledger.check_journal()
        if self._held is not None:
            self._store_ready()
        self._save_if_closed()
        self._report_stall()
        if self._file.problem:
            self.progress.lose("cannot save the trigger of a record", self._file.problem)

    def _save_if_closed(self) -> None:
        """Save that the handshake is complete. Once a second is enough, as it only prevents a warning."""
        if self._last_acknowledged() == self.level:
            self._acknowledger.is_open = False
        if self._is_saved_open and not self._acknowledger.is_open:
            self._is_saved_open = False
            self._file.save()

    def _last_acknowledged(self) -> Value:
        assert self.plan.acknowledge is not None
        return self._level_of(self._ports.reader.current(self.plan.acknowledge.column))

    def _report_stall(self) -> None:
        """Report a device that may be waiting for a write, which a message of unknown age must not cause."""
        progress, reason = self.progress, self._stall_reason() if self._ports.may_write() else ""
        if reason and not progress.obstacle:
            progress.fail("cannot acknowledge a record", reason)
            self._stall = progress.obstacle
        elif not reason and progress.obstacle == self._stall:
            progress.obstacle = ""

    def _stall_reason(self) -> str:
        name, trigger = self.plan.spec.trigger, self._ports.reader.current(self.plan.trigger.column)
        level, acknowledged = self._level_of(trigger), self._last_acknowledged()
        is_open = self._acknowledger.is_open
        if trigger.quality & q.NOT_YET_READ and is_open:
            return f"{name} was not acknowledged before the restart: make the device repeat its state"
        if level is None or trigger.is_current or level == acknowledged:
            return ""
        if acknowledged is None and not (level or is_open):
            return ""
        return (
            f"the last message with {name} may be old, and the device may be waiting: "
            "set `time`, or make the device repeat its state"
        )

    async def run(self) -> None:
        """Complete and acknowledge records until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._acknowledger.run())
            await super().run()

    def _fires(self, trigger: Sample, message: Message, samples: dict[Column, Sample]) -> bool:
        before, fires = self.level, super()._fires(trigger, message, samples)
        self._is_newest = self.level != before
        if message.is_retained:
            self._acknowledger.is_open = False
        elif self._is_newest and (before is not None or self.level):
            self._acknowledger.is_open = self._is_saved_open = True
        if not self._is_newest and self._repeats_record(trigger, message, samples):
            values = [Sample(value, q.GOOD) for value in (self._state.recorded or {}).values()]
            is_incomplete = any(s.value is None or s.has_invalid_part for s in (*values, *samples.values()))
            self._acknowledger.on_repeated(is_incomplete=is_incomplete)
        if not self._is_newest:  # a late message that shows the acknowledgement has had its record
            return fires and not self._is_acknowledged(message, trigger)
        self._acknowledger.expect(None)
        self._acknowledger.last_record.follow(self.level)
        self._state.recorded = self._held = self._of_level = None
        if self._retried is not None:  # the device may overwrite the values now
            self._add(self._retried, dict(zip(self._polled, self._failed[-1].samples, strict=True)))
            self._retried = None
        # A device that restarts resets its counter and the acknowledgement.
        may_be_reset = self._acknowledger.is_resumed and not self.plan.spec.is_on_rise
        self._may_be_idle = not self.plan.spec.is_on_rise and (
            before is None or (may_be_reset and not self.level)
        )
        if not (self.plan.spec.is_on_rise or self.level):  # also without an outage, if this message has both
            assert self.plan.acknowledge is not None
            may_be_reset |= self._values.of_message(self.plan.acknowledge, message) is not None
        return fires and not ((before is None or may_be_reset) and self._is_acknowledged(message, trigger))

    def _repeats_record(self, trigger: Sample, message: Message, samples: dict[Column, Sample]) -> bool:
        """Return whether a message has the counter and the values of the last record, which is on disk."""
        recorded = self._state.recorded
        return (
            recorded is not None
            and not (message.is_past or message.is_retained or self._ports.journal_failure())
            and self._level_of(trigger) == self.level
            and recorded.keys() == {column.key for column in self._values.reads}
            and all(recorded[column.key] == sample.value for column, sample in samples.items())
            and self._file.receipt.is_committed()
        )

    def _must_wait(self, record: WaitingRecord) -> bool:
        return record is self._held or super()._must_wait(record)

    def _store_ready(self) -> None:
        """Also discard a held record if the acknowledgement shows that the device is idle."""
        assert self.plan.acknowledge is not None
        held = self._held
        if held is not None and self._ports.reader.current(self.plan.acknowledge.column).is_current:
            self._held = None
            if self._last_acknowledged() == self.level:
                self._waiting.remove(held)
                self._open = None
                self._acknowledger.expect(None)
                self._file.count_waiting(-1)
                self._file.save()
        super()._store_ready()

    def _is_acknowledged(self, message: Message, trigger: Sample) -> bool:
        tag = self.plan.acknowledge
        assert tag is not None
        sample = self._values.of_message(tag, message)
        if sample is None and (current := self._ports.reader.current(tag.column)).is_current:
            sample = None if message.is_past else current
        return sample is not None and self._level_of(sample) == self._level_of(trigger)

    def _begin(self, message: Message, samples: dict[Column, Sample], trigger: Sample) -> None:
        super()._begin(message, samples, trigger)
        self._held = self._open if self._is_newest and self._may_be_idle and not message.is_past else None
        if self._held is not None:
            self._wake.set()
        if self._is_newest and (record := self._open) is not None:
            record.may_repeat |= self._acknowledger.last_record.has_level(self.level)
            self._acknowledger.expect(record)
            self._of_level = record
            self._failed = []

    def _time_out(self) -> None:
        if self._held is not None:
            self._held = None
            self.progress.note("the acknowledgement is unknown, so the first record may be of an idle state")
        elif (record := self._open) is not None and record is self._acknowledger.standing:
            record.since_ns = self._ports.clock.monotonic_ns()
            self.progress.counts.failed_reads_total += 1
            missing = self.plan.fields[record.samples.index(None)].column.point.name
            self.progress.fail("cannot read a record", f"{missing} is missing")
        else:
            super()._time_out()

    async def _use(self, result: ReadResult, records: list[WaitingRecord]) -> None:
        standing = self._acknowledger.standing
        if result.is_final or standing not in records:
            self._retried = None
            await super()._use(result, records)
            return
        await super()._use(result, [record for record in records if record is not standing])
        self._store_ready()
        self._retried, self._failed = standing, [*self._failed, result][-len(RETRY_DELAYS_S) :]
        self.progress.fail("cannot read a record", result.failure)
        self._wake.clear()
        await wait_at_most(RETRY_DELAYS_S[len(self._failed) - 1], self._wake)
        records[-1].since_ns = self._ports.clock.monotonic_ns()

    def _store(self, record: WaitingRecord, reason: str) -> None:
        if record is self._held:
            self._held = None
        # Unlike a counter, a bit that is still set may belong to the next cycle.
        if (
            record is self._acknowledger.standing
            and not self.plan.spec.is_on_rise
            and _is_complete(self.plan, record)
        ):
            self._state.recorded = {column.key: sample.value for column, sample in record.inputs.items()}
        if record is self._of_level and _is_complete(self.plan, record):
            self._acknowledger.last_record.announce(self.level)
            record.is_withheld = True
        super()._store(record, reason)
        self._file.receipt.on_commit(lambda: self._acknowledger.on_stored(record))
