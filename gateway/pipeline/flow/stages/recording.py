"""The stage that updates the last values, and numbers and journals what the streams report."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch, BatchCause
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.reporting.event_deadbands import EventDeadbands
from gateway.pipeline.flow.stages.ageing import Ageing
from gateway.pipeline.flow.stages.routes import Route, end_of_route
from gateway.pipeline.flow.streams.last_values import LastValues
from gateway.pipeline.flow.streams.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.streams.sequencer import Counters
from gateway.pipeline.flow.streams.stream_reports import StreamReports
from gateway.pipeline.flow.times.late_events import notify_watchers
from gateway.pipeline.flow.values.device_states import record_states
from gateway.pipeline.flow.values.frozen_values import FrozenValues

if TYPE_CHECKING:
    from gateway.pipeline.flow.hub import Hub

_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11


class Recording:
    """Puts a batch into the image and the streams. One stage does both, since a deadband needs both."""

    def __init__(
        self,
        hub: Hub,
        *,
        reports: StreamReports,
        deadbands: EventDeadbands,
        last_values: LastValues,
        frozen: FrozenValues,
        ageing: Ageing,
        counters: Counters,
    ) -> None:
        self._hub: Final = hub
        self._reports: Final = reports
        self._deadbands: Final = deadbands
        self._last_values: Final = last_values
        self._frozen: Final = frozen
        self._ageing: Final = ageing
        self._counters: Final = counters

    def is_needed(self, _layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return True

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        hub, reports, deadbands, frozen = self._hub, self._reports, self._deadbands, self._frozen
        counters, is_last = self._counters, later is end_of_route

        def record(batch: Batch) -> Receipt:
            counters.batches += 1
            counters.values += len(batch.values)
            if batch.cause is _HISTORY:
                receipts = self._record_past(batch)
            else:
                if batch.recurrence:
                    record_states(batch, hub.image.snapshot(batch.layout), hub.clock_quality())
                reported: Batch | None = batch
                if batch.deadbands or batch.layout in deadbands.pending:
                    reported = deadbands.select(batch, hub.image.snapshot(batch.layout))
                    if batch.last_values and reported is not batch:
                        self._last_values.report_suppressed(batch, reported)
                hub.image.update(batch)
                if frozen.is_active:
                    self._ageing.mark_held(batch)
                receipts = [] if reported is None else reports.report(reported)
            if not is_last and (receipt := later(batch)) is not COMMITTED:
                receipts.append(receipt)
            return receipts[0] if len(receipts) == 1 else joint_receipt(receipts)

        return record

    def _record_past(self, batch: Batch) -> list[Receipt]:
        """Report values of the past, which must not change the image."""
        parts = *self._deadbands.release(batch), batch
        receipts = [receipt for part in parts for receipt in self._reports.report(part)]
        if batch.is_late:
            notify_watchers(self._hub.image.snapshot(batch.layout), batch)
        return receipts
