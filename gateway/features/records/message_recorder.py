"""Makes a record for each message that fires a trigger.

A message cannot be read again, so its values are taken inside `Hub.put`. A record that needs other tags waits
in a queue with those values.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Collection
from functools import partial
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core import quality as q
from gateway.core.clock import NS_PER_S
from gateway.core.formatting import first_few
from gateway.core.point import Value
from gateway.core.ports import Receipt
from gateway.features.records.fresh_read import Sample
from gateway.features.records.held_messages import HeldMessages
from gateway.features.records.message_values import ABSENT, MANUAL, UNCONFIRMED, MessageValues
from gateway.features.records.plan import Column, RecordPlan, Source
from gateway.features.records.progress import Progress
from gateway.features.records.reader import Moment, ReadResult
from gateway.features.records.recorder import RecorderPorts, record_batch
from gateway.features.records.trigger_file import (
    SavedRecord,
    StateRecord,
    TriggerFile,
    TriggerState,
)
from gateway.features.records.trigger_levels import expect_history, follow, take_expected
from gateway.pipeline.flow.streams.messages import Message, newest_time

# Limit (Records): Triggers from messages that wait for the other tags of one record.
# Beyond: The oldest is published with the values that it has, and is reported as incomplete.
WAITING_MAX: Final = 1000
_NAMED_MAX: Final = 3  # tags that a failure names


class WaitingRecord(msgspec.Struct, eq=False, kw_only=True):
    """A record that is not in the journal yet."""

    samples: list[Sample | None]  # by field; None while it is awaited
    inputs: dict[Column, Sample]  # the device tags so far
    since_ns: int  # monotonic
    time_ns: int | None  # the message's own time
    later: Collection[int] = ()  # the fields whose values are not from the time of the message
    calculating: set[int] = set()  # the fields that have had to wait for their calculation
    identity: bytes = b""  # set once the trigger file may have it
    is_withheld: bool = False  # a restart may store it again, so it is not sent before it is on disk
    may_repeat: bool = False

    def put(self, index: int, sample: Sample) -> None:
        """Set the value of a field."""
        self.samples[index] = sample.degraded(UNCONFIRMED) if index in self.later else sample


class MessageRecorder:
    """Produces the records of one trigger that arrives in messages, in their order."""

    def __init__(
        self, plan: RecordPlan, ports: RecorderPorts, progress: Progress, saved: TriggerState | None
    ) -> None:
        """`saved` is the `state` of the previous run or configuration."""
        self.plan: Final = plan
        self.progress: Final = progress
        self._ports: Final = ports
        self._file: Final[TriggerFile] = ports.triggers
        self._state: Final = self._initial_state(saved)
        self._messages: Final = HeldMessages(plan, ports.reader, self._process)
        self._values: Final = MessageValues(plan, self._messages, saved.known if saved else {})
        self._polled: Final = [column for column in self._values.reads if column.layout not in plan.pushed]
        self._key: Final = f"waiting {plan.spec.name}"  # of the last saved record that the journal has
        self._waiting: Final = deque(map(self._restore, self._unstored(saved.waiting if saved else [])))
        self._is_in_message = False
        self._file.count_waiting(len(self._waiting))
        self._open: WaitingRecord | None = None  # the last record, while further messages may complete it
        self._beside: tuple[int, dict[Column, Sample]] = (0, {})  # values without a trigger, by arrival
        self._stop_reason = ""
        self._wake: Final = asyncio.Event()
        self._is_idle: Final = asyncio.Event()

    @property
    def level(self) -> Value:
        """The trigger's last usable value; for `rise`, as a boolean."""
        level: Value = self._state.level
        return level

    def state(self) -> TriggerState:
        """Return a copy of the state that must survive a restart, and mark its records as saved."""
        keys = [field.column.key for field in self.plan.fields] if self._waiting else []
        for record in self._waiting:
            record.identity = record.identity or current_environment().random_bytes(8)
        waiting = [
            SavedRecord(
                {key: sample for key, sample in zip(keys, record.samples, strict=True) if sample},
                record.time_ns,
                record.identity,
            )
            for record in self._waiting
        ]
        return msgspec.structs.replace(self._state, known=self._values.known(), waiting=waiting)

    def attach(self) -> None:
        """Do nothing: messages are observed even before the service starts."""

    async def finish(self, timeout_s: float) -> None:
        """Give the waiting records the time to be completed."""
        if self._waiting:
            self._is_idle.clear()
            await wait_at_most(timeout_s, self._is_idle)

    def detach(self, reason: str) -> None:
        """Stop waiting for other tags, after `run` was cancelled. Messages still get their records."""
        self._stop_reason = reason
        self._store_ready()
        if self.plan.lasting:
            self._file.save()

    def check_journal(self) -> None:
        """Report a trigger that cannot be observed, and a state that cannot be saved."""
        trigger = self._ports.reader.current(self.plan.trigger.column)
        if trigger.quality & (q.BAD | MANUAL) and not (
            trigger.is_disabled or self._is_awaited(trigger.quality)
        ):
            self._interrupt(trigger.quality)
        else:
            self.progress.interruption = ""
        if self._file.problem:
            self.progress.fail("cannot save the trigger of a record", self._file.problem)
        else:
            self.progress.obstacle = ""

    def _is_awaited(self, quality: q.Quality) -> bool:
        """Return whether the trigger is bad only because nothing was sent since the start or a reconnect."""
        if quality == q.BAD | q.COMM_LOST and self.plan.is_from_lines:
            devices = (column.layout.device for column in self.plan.trigger.reads)
            return not any(map(self._ports.hub.offline_reason, devices))
        return q.is_awaited(quality)

    def _initial_state(self, saved: TriggerState | None) -> TriggerState:
        plan = self.plan
        if saved is not None and saved.trigger == plan.trigger_identity:
            return msgspec.structs.replace(saved, known={}, waiting=[])
        state = TriggerState(trigger=plan.trigger_identity)
        if self._ports.hub.image.has(plan.trigger.column.layout):  # a reload has added the record
            state.level = self._level_of(self._ports.reader.current(plan.trigger.column))
        return state

    def _unstored(self, saved: list[SavedRecord]) -> list[SavedRecord]:
        """Return the saved records after the last one that the journal has. They are stored in order."""
        identities, last = [record.identity for record in saved], self._ports.positions.get(self._key)
        return saved[identities.index(last) + 1 :] if last and last in identities else saved

    def _restore(self, saved: SavedRecord) -> WaitingRecord:
        """Return a record of an earlier run. It may have been sent, and it is too late to read its tags."""
        doubt = UNCONFIRMED if saved.time_ns is None else q.GOOD
        samples: list[Sample | None] = [
            Sample(*saved.samples.get(field.column.key, ABSENT)).degraded(doubt) for field in self.plan.fields
        ]
        return WaitingRecord(
            samples=samples,
            inputs={},
            since_ns=0,
            time_ns=saved.time_ns,
            identity=saved.identity,
            may_repeat=True,
        )

    # Messages

    def on_message(self, message: Message) -> list[Receipt]:
        """Process a message of one of the plan's `pushed` layouts. Implements `Observer`."""
        return [self._messages.add(message)]

    def _process(self, message: Message) -> Receipt:
        samples, trigger = self._values.take(message), self._trigger_in(message)
        if trigger is not None and self._fires(trigger, message, samples):
            self._begin(message, samples, trigger)
        elif not (message.is_past or message.is_state):
            self._supplement(message, samples, trigger)
        self._is_in_message = True
        try:
            self._store_ready()
        finally:
            self._is_in_message = False
        return self._file.receipt  # also for a repeat of a message whose record is not on disk yet

    def _supplement(self, message: Message, samples: dict[Column, Sample], trigger: Sample | None) -> None:
        """Use a message that does not fire for the last record, or for a trigger that arrives with it."""
        if self._open is not None and not samples.keys() <= self._open.inputs.keys():
            fired_level = True if self.plan.spec.is_on_rise else self.level
            if trigger is None or self._level_of(trigger) == fired_level:
                self._add(self._open, samples)
                self._file.save()
        elif trigger is None:
            arrival_ns, earlier = self._beside
            is_together = arrival_ns == message.monotonic_ns
            self._beside = message.monotonic_ns, earlier | samples if is_together else samples

    def _trigger_in(self, message: Message) -> Sample | None:
        trigger = self.plan.trigger
        if not any(read.layout is message.layout and read.number in message.fields for read in trigger.reads):
            return None
        if not message.is_past:
            return self._ports.reader.current(trigger.column)
        sample = self._values.of_message(trigger, message)
        if sample is None:
            self.progress.miss(f"{self.plan.spec.trigger} cannot be calculated for a message that came late")
        return sample

    def _level_of(self, sample: Sample) -> Value:
        if sample.quality & (q.BAD | MANUAL):
            return None
        return bool(sample.value) if self.plan.spec.is_on_rise else sample.value

    def _fires(self, trigger: Sample, message: Message, samples: dict[Column, Sample]) -> bool:
        """Follow the trigger's level, and return whether this message gets a record."""
        if self.plan.spec.on == "message":
            return self._is_new_message(trigger, message)
        state, level, is_on_rise = self._state, self._level_of(trigger), self.plan.spec.is_on_rise
        if level is None:
            self._interrupt(trigger.quality)
            return False
        self.progress.interruption = ""
        if message.is_retained and state.level is not None and not self._accepts_retained(level, message):
            return False
        last_ns, time_ns = state.time_ns or 0, newest_time(message.fields.values())[0]
        is_older = message.is_past and (time_ns or 0) < last_ns
        before = follow(state, level, time_ns, is_older=is_older)
        if level == before:
            return False
        self._file.save()
        if before is None and message.is_state:
            self.progress.note("the first value of a trigger is a stored state, which makes no record")
            return False
        if is_on_rise and not level:
            return False
        if time_ns is not None and (is_older or message.is_state):
            own = [column for column in self._values.reads if column.layout is message.layout]
            known = [samples.get(column) or self._values.standing(column, message) for column in own]
            values = [level, *((sample or ABSENT).value for sample in known)]
            if is_older:
                return not take_expected(state, time_ns, values)
            expect_history(state, StateRecord(last_ns, time_ns, values))
        return True

    def _is_new_message(self, trigger: Sample, message: Message) -> bool:
        """Return whether a message fires `on: message`. Report one whose trigger has no usable value."""
        if message.is_state:
            return False
        if self._level_of(trigger) is None:
            self._close()  # its other fields do not belong to the previous record
            self.progress.miss(f"{self.plan.spec.trigger} is {q.describe(trigger.quality)} in a message")
            return False
        return True

    def _accepts_retained(self, level: Value, message: Message) -> bool:
        """Return whether a retained message may change the level. Report a trigger that may be missed."""
        if (is_newer := message.is_after(self._state.time_ns)) is not None:
            return is_newer
        if self.plan.spec.is_on_rise and not level:
            return True  # it makes no record, and ignoring it could hide the next rise
        if level != self.level:
            self.progress.miss(
                f"{self.plan.spec.trigger} differs in a retained message of unknown age: "
                "delete the message if it is old, or else publish with QoS 1 or set `time`"
            )
        return False

    def _interrupt(self, quality: q.Quality) -> None:
        self.progress.interrupt(f"{self.plan.spec.trigger} is {q.describe(quality)}")

    def _begin(self, message: Message, samples: dict[Column, Sample], trigger: Sample) -> None:
        self._close()
        (arrival_ns, beside), self._beside = self._beside, (0, {})
        for column in self._values.reads:
            if column not in samples and (sample := self._values.standing(column, message)):
                samples[column] = sample
        time_ns, doubt = newest_time(message.fields.values())
        self._open = record = WaitingRecord(
            samples=[self._values.of_message(field, message) for field in self.plan.fields],
            inputs=samples,
            since_ns=self._ports.clock.monotonic_ns(),
            time_ns=None if doubt else time_ns,
            may_repeat=message.is_redelivered or self._may_repeat_state(message, trigger),
        )
        is_old = message.received_ns - (record.time_ns or message.received_ns) > self.plan.spec.timeout_ns
        if is_old or message.is_past or trigger.quality & q.STALE:
            record.later = self._later_fields(message)
        self._add(record, beside if arrival_ns == message.monotonic_ns else {})
        self._waiting.append(record)
        self._file.count_waiting(1)
        if None in record.samples:
            record.is_withheld = True
            self._file.save()
            self._wake.set()

    def _may_repeat_state(self, message: Message, trigger: Sample) -> bool:
        """Return whether a historical trigger may have a record from a state, though with other values."""
        time_ns = newest_time(message.fields.values())[0] or 0
        level = self._level_of(trigger)
        return (message.is_past and not message.is_state) and any(
            record.after_ns <= time_ns <= record.upto_ns and record.values[0] == level
            for record in self._state.from_states
        )

    def _later_fields(self, message: Message) -> set[int]:
        """Return the fields whose values may be much newer than a delayed message."""
        in_order = self._ports.hub.messages.layouts
        return {
            index
            for index, field in enumerate(self.plan.fields)
            if any(column.layout not in in_order for column in field.reads or [field.column])
            or (message.is_past and not field.reads)
        }

    def _add(self, record: WaitingRecord, samples: dict[Column, Sample]) -> None:
        """Give a record the device values that it lacks. None is ever replaced."""
        record.inputs = samples | record.inputs
        for index, field in enumerate(self.plan.fields):
            if record.samples[index] is not None or index in record.calculating:
                continue
            if isinstance(sample := self._values.of_inputs(field, record.inputs), asyncio.Future):
                record.calculating.add(index)
                sample.add_done_callback(partial(self._on_calculated, record, index))
            elif sample is not None:
                record.put(index, sample)

    def _on_calculated(self, record: WaitingRecord, index: int, value: asyncio.Future[Sample]) -> None:
        record.put(index, value.result())
        self._store_ready()
        self._ports.hub.commit_soon()
        self._wake.set()

    def _close(self) -> None:
        """Stop waiting for further messages for the last record."""
        record, self._open = self._open, None
        if record is not None:
            pushed = [column for column in self._values.reads if column.layout in self.plan.pushed]
            self._add(record, dict.fromkeys(pushed, ABSENT))

    # Waiting and storing

    async def run(self) -> None:
        """Complete the waiting records until cancelled."""
        while True:
            self._wake.clear()
            if self._waiting:
                self._store_ready()
                self._ports.hub.commit_soon()
            unread = [item for item in self._waiting if self._polled and self._polled[0] not in item.inputs]
            if unread:
                await self._read(unread)
            elif self._open is None:
                await self._wake.wait()
            else:
                left_ns = self._open.since_ns + self.plan.spec.timeout_ns - self._ports.clock.monotonic_ns()
                if left_ns > 0:
                    await wait_at_most(left_ns / NS_PER_S, self._wake)
                else:
                    self._time_out()

    def _time_out(self) -> None:
        """Handle the last record, for which no further message has arrived in time."""
        self._close()

    async def _read(self, records: list[WaitingRecord]) -> None:
        """Read the other devices once for all these records."""
        result = await self._ports.reader.read(
            [Source(column, (column,)) for column in self._polled],
            Moment(records[-1].since_ns),
            timeout_ns=self.plan.spec.timeout_ns,
            wake=self._wake,
            is_wanted=lambda: True,
            limits_whole_read=self.plan.spec.limits_whole_read,
        )
        assert result is not None
        self.progress.counts.failed_reads_total += bool(result.failure)
        await self._use(result, records)

    async def _use(self, result: ReadResult, records: list[WaitingRecord]) -> None:
        for record in records:
            self._add(record, dict(zip(self._polled, result.samples, strict=True)))

    def _must_wait(self, record: WaitingRecord) -> bool:
        return None in record.samples

    def _store_ready(self) -> None:
        waiting = self._waiting
        while waiting:
            reason = f"more than {WAITING_MAX} triggers wait" if len(waiting) > WAITING_MAX else ""
            if self._must_wait(waiting[0]) and not (reason or self._stop_reason):
                break
            self._store(waiting[0], reason or self._stop_reason)
            waiting.popleft()
            self._file.count_waiting(-1)
        self.progress.counts.step = "reading" if waiting else "idle"
        if not waiting:
            self._open = None
            self._is_idle.set()

    def _store(self, record: WaitingRecord, reason: str) -> None:
        samples = [sample or ABSENT for sample in record.samples]
        batch = record_batch(self.plan, samples, self._ports.clock, may_repeat=record.may_repeat)
        if record.time_ns is not None and batch.received_ns - record.time_ns > self.plan.spec.timeout_ns:
            batch.source_time_ns = record.time_ns
        if record.identity and not self._is_in_message:  # `put_all` cannot be nested
            receipt = self._ports.positions.put_all([batch], {self._key: record.identity})
        elif record.identity or record.is_withheld:
            receipt = self._ports.hub.put_withheld(batch)
        else:
            receipt = self._ports.hub.put(batch)
        receipt.on_commit(self._count_stored)
        self._file.save(after=receipt)
        failures = [
            f"{field.column.point.name} is {'missing' if sample == ABSENT else q.describe(sample.quality)}"
            for field, sample in zip(self.plan.fields, samples, strict=True)
            if field.reads and (sample.has_invalid_part or sample.quality & (q.BAD | MANUAL))
        ]
        if failures:
            self.progress.counts.incomplete_total += 1
            texts = first_few(failures, _NAMED_MAX), reason
            self.progress.lose("a record is incomplete", "; ".join(filter(None, texts)))

    def _count_stored(self) -> None:
        self.progress.counts.stored_total += not self._ports.journal_failure()
