"""Applies the gateway's duty and the partner's report to each record that leaves an outbox."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.features.redundancy.backlog.marks import Period, period_of
from gateway.features.redundancy.backlog.outbox import PairOutbox
from gateway.features.redundancy.backlog.progress import Progress
from gateway.features.redundancy.backlog.readings import Readings, has_no_reading
from gateway.features.redundancy.backlog.report import Report
from gateway.features.redundancy.backlog.start_period import StartPeriod
from gateway.features.redundancy.backlog.verdicts import Verdict, verdict_of
from gateway.features.redundancy.ports import PairRole
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position


class RecordScreen:
    """Implements `Screen` for all outboxes of a gateway."""

    def __init__(self, gate: OutputGate, role: PairRole, progress: Progress) -> None:
        self.partner = Report()
        self.start: Final = StartPeriod()
        self.released = 0
        self.backfilled = 0
        self.contested_upto: Position = (0, 0)  # until here, the partner may have been publishing
        self.duty_change_ns = 0  # when the duty of either gateway last changed
        self._gate: Final = gate
        self._role: Final = role
        self._progress: Final = progress
        self._live_after: Position | None = None  # later records are live; None on a standby
        self._is_isolated = False
        self._published: Final[set[str]] = set()  # layouts of which this duty has sent readings
        self._of_sources: Final[dict[tuple[str, Period], Verdict]] = {}  # a cache for one report

    @property
    def is_contested(self) -> bool:
        """Whether the partner may be publishing now. It does so without a majority too."""
        return self._gate.duty is not Duty.ACTIVE or not self._role.is_partner_ready

    def set_partner(self, report: Report) -> None:
        """Use a newer report of the partner."""
        self.partner = report
        self._of_sources.clear()

    def follow_duty(self, position: Position) -> None:
        """Apply a change of duty, which happened at a journal position."""
        self._is_isolated = self._gate.duty is Duty.ISOLATED
        self.contested_upto = position
        self._published.clear()
        if not self._gate.allows(Output.PUBLISH):
            if self._live_after is not None:
                self._progress.end_duty()
            self._live_after = None
        elif self._live_after is None:
            self._live_after = position
            self._progress.start_duty()

    def is_serving(self, outbox: PairOutbox) -> bool:
        """As `Screen.is_serving`. A server's client chooses its gateway, whatever the role."""
        return outbox.is_online if outbox.is_server else self._live_after is not None

    def _is_live(self, outbox: PairOutbox, entry: DeliveryEntry) -> bool:
        if outbox.is_server:
            return outbox.is_online and not entry.is_historical
        return self._live_after is not None and entry.position > self._live_after

    def verdict(self, outbox: PairOutbox, entry: DeliveryEntry) -> Verdict:
        """As `Screen.verdict`."""
        if not self._is_live(outbox, entry):
            verdict = self._backlog_verdict(outbox, entry)
        elif self._is_isolated and not outbox.is_server:
            verdict = self._isolated_verdict(entry)
        else:
            return Verdict.SEND
        self.released += verdict is Verdict.RELEASE
        return verdict

    def _isolated_verdict(self, entry: DeliveryEntry) -> Verdict:
        """Keep quiet about devices that this gateway cannot read, because the partner may publish them."""
        key = self._progress.key_of(entry.batch.layout)
        if key in self._progress.facts or not has_no_reading(entry.batch.quality):
            self._published.add(key)
        return Verdict.SEND if key in self._published else Verdict.RELEASE

    def _backlog_verdict(self, outbox: PairOutbox, entry: DeliveryEntry) -> Verdict:
        progress, key = self._progress, self._progress.key_of(entry.batch.layout)
        if progress.is_outdated(key, entry.position):
            return Verdict.RELEASE
        if key in progress.stored and _is_uncertain(entry.batch) and not progress.was_on_duty(entry.position):
            return Verdict.RELEASE  # a copy from before it caught up; the current values follow
        is_span = key in progress.spans
        if is_span and not outbox.is_server and progress.was_on_duty(entry.position):
            return Verdict.SEND  # the partner has at most a copy
        if key in progress.facts:
            if key in progress.notes if outbox.is_server else progress.was_on_duty(entry.position):
                return Verdict.SEND  # the partner may have no equivalent, as with a handshake
        elif has_no_reading(entry.batch.quality) and not progress.was_on_duty(entry.position):
            is_for_client = outbox.is_server and outbox.is_online
            return Verdict.SEND if is_for_client else Verdict.RELEASE  # the gateway on duty reports outages
        period = period_of(progress.marks, entry.position)
        if period is not None and outbox.is_server and not progress.was_on_duty(entry.position):
            period = self.start.period_to_cover(entry.position, period)
        if period is None or not outbox.key:
            return Verdict.WAIT
        verdict = verdict_of(self.partner, outbox.key, (key,), period)
        readings = progress.readings.get(key) or progress.replaced.get(key)
        if (
            verdict is not Verdict.RELEASE
            or is_span
            or (readings is not None and readings.snapshot is not None)
        ):
            return verdict
        # Calculated values, alarms and triggered records may depend on any device.
        if (outbox.key, period) not in self._of_sources:
            sources = progress.sources(period)
            self._of_sources[outbox.key, period] = verdict_of(self.partner, outbox.key, sources, period)
        return self._of_sources[outbox.key, period]

    def may_be_overtaken(self, outbox: PairOutbox, entry: DeliveryEntry) -> bool:
        """As `Screen.may_be_overtaken`."""
        if not outbox.has_current_values or entry.batch.cause is BatchCause.HISTORY:
            return False
        if self._progress.key_of(entry.batch.layout) in self._progress.facts:
            return self._gate.duty is not Duty.ACTIVE  # as history, it would never be published as current
        return self.is_contested or entry.position <= self.contested_upto

    def prepare(self, outbox: PairOutbox, entry: DeliveryEntry) -> None:
        """Turn an uplink's backlog into history, which never replaces a retained or latest value."""
        if outbox.is_server:
            return
        if self._is_live(outbox, entry):
            batch = entry.batch
            if entry.is_historical and self.may_be_overtaken(outbox, entry):
                outbox.is_current_withheld = True
            elif (
                not 0 < batch.monotonic_ns < self.duty_change_ns or (readings := self._polled(batch)) is None
            ):
                return
            elif outbox.has_current_values and readings.was_overdue(batch, self.duty_change_ns):
                outbox.overdue[readings] = batch.monotonic_ns
            else:
                entry.batch = _without_stale_values(batch)
                return
        self.backfilled += 1
        entry.is_historical = True
        entry.batch = msgspec.structs.replace(entry.batch, cause=BatchCause.HISTORY)

    def _polled(self, batch: Batch) -> Readings | None:
        readings = self._progress.readings.get(self._progress.key_of(batch.layout))
        return None if readings is None or readings.every_ns is None else readings


def _is_uncertain(batch: Batch) -> bool:
    return any(quality & q.UNCERTAIN for quality in batch.quality_column())


def _without_stale_values(batch: Batch) -> Batch:
    """Return a copy in which stale values are bad and empty, because the partner's may be newer."""
    rows = list(zip(batch.values, batch.quality_column(), strict=True))
    if not any(quality & q.STALE for _, quality in rows):
        return batch
    return msgspec.structs.replace(
        batch,
        values=tuple(None if quality & q.STALE else value for value, quality in rows),
        quality=tuple(q.worst(quality, q.BAD) if quality & q.STALE else quality for _, quality in rows),
        unlike=None,
    )
