"""Adds the corrections of summed meters to the span in which the sum takes the affected step."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.clock import NS_PER_S
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.late import LateGroup
from gateway.pipeline.windows.plan import MeterSum, ValuePosition, WindowPlan
from gateway.pipeline.windows.saved import SavedMeter
from gateway.pipeline.windows.span_group import SpanGroup
from gateway.pipeline.windows.summed_meters import Correction, SummedMeters


class _Queued(NamedTuple):
    at_ns: int  # monotonic
    total: MeterSum
    value: Any
    correction: Correction


class SumCorrections:
    """Connects `SummedMeters` to the groups of the `delta` tags."""

    def __init__(self, plan: WindowPlan, groups: Sequence[Group]) -> None:
        self.meters: Final = SummedMeters(plan.meter_sums, self._span_ns)
        self.sums: Final[dict[ValuePosition, MeterSum]] = {total.result: total for total in plan.meter_sums}
        self._groups: Final = {group.plan.layout: group for group in groups if plan.meter_sums}
        # A span that ends or starts with the same scan is known only later.
        self.queue: Final[deque[_Queued]] = deque()
        # by group and column: the wall-clock time until which a scan class may delay the step
        self._delayed: Final[dict[Group, dict[int, int]]] = {}

    def _span_ns(self, total: MeterSum, now_ns: int) -> int:
        group = self._groups[total.result.layout]
        if group.plan.every is not None:
            return group.plan.every.nominal_s * NS_PER_S
        return group.plan.over_ns or max(0, now_ns + group.clock_offset_ns - group.start_ns)

    def add_batch(self, batch: Batch) -> None:
        """Take the pending corrections of the sums in a batch. Call it before the groups get the batch."""
        if batch.cause is BatchCause.HISTORY:
            return
        for total in [total for total in self.meters.pending if total.argument.layout is batch.layout]:
            rows = [
                row
                for row, column in enumerate(columns_of(batch))
                if column == total.argument.column and not of_value(item_at(batch.quality, row)) & LEVEL_MASK
            ]
            if not rows:
                continue
            correction, value = self.meters.pending.pop(total), batch.values[rows[-1]]
            group, column = self._groups[total.result.layout], total.result.column
            if not total.is_correctable:
                group.mark_partial(column)
            elif isinstance(group, LateGroup):
                time_ns = min(item_at(batch.source_time_ns, rows[-1]) or batch.received_ns, batch.received_ns)
                group.correct_sum(column, time_ns, value, *correction)
            else:
                self.queue.append(_Queued(batch.monotonic_ns, total, value, correction))
            if total.delay_ns or not total.is_correctable:
                self._delayed.setdefault(group, {})[column] = batch.received_ns + total.delay_ns

    def apply(self, before_ns: int) -> None:
        """Apply the corrections from before a monotonic time, at which no span may have ended yet."""
        while self.queue and self.queue[0].at_ns < before_ns:
            at_ns, total, value, correction = self.queue.popleft()
            group = self._groups[total.result.layout]
            assert isinstance(group, SpanGroup)
            group.correct_sum(total.result.column, at_ns, value, *correction)

    def mark(self, group: Group) -> None:
        """Mark the tags whose correction may be in another span than their step."""
        for column, until_ns in self._delayed.pop(group, {}).items():
            if until_ns >= group.start_ns:
                group.mark_partial(column)
            if until_ns >= group.end_ns:
                self._delayed.setdefault(group, {})[column] = until_ns

    def states(self) -> Iterator[SavedMeter]:
        """Yield the state to save. A queued correction counts as pending, like the value that it is for."""
        pending = dict(self.meters.pending)
        for queued in self.queue:
            self.meters.add_correction(queued.total, queued.correction)
        states = list(self.meters.states())
        self.meters.pending.clear()
        self.meters.pending.update(pending)
        yield from states
