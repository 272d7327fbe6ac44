"""Windows with `while`: a span lasts as long as a condition is true."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Self

import msgspec

from gateway.core.aggregates.time_functions import (
    forget_level,
)
from gateway.core.batch import Batch, columns_of
from gateway.core.point import Point
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.windows.running import PARTLY_KNOWN, RunningTag
from gateway.pipeline.windows.saved import NEVER_NS, SavedTag
from gateway.pipeline.windows.snapshot import Resumption, SharedTag
from gateway.pipeline.windows.span_group import LAST_MOMENT_NS, SpanGroup


class ConditionGroup(SpanGroup):
    """Tags with the same `while`. Between two spans, `start_ns` is `NEVER_NS`."""

    _is_true: bool | None = None  # the condition; None if it is unknown
    _known_ns = 0  # monotonic time since which it has been known

    @property
    def known_since_ns(self) -> int | None:
        """The time since which the condition has been known without a gap, or None if it is unknown."""
        return None if self._is_true is None else self._known_ns + self.clock_offset_ns

    def process_condition(self, batch: Batch) -> Iterator[Batch]:
        """Process new values of the `while` condition and yield the results of spans that end."""
        condition = self.plan.condition
        assert condition is not None
        for row, column in enumerate(columns_of(batch)):
            if column == condition.column:
                quality = item_at(batch.quality, row)
                is_true = None if of_value(quality) & LEVEL_MASK else bool(batch.values[row])
                yield from self._on_condition_change(batch, self._happened_ns(batch, row), is_true=is_true)

    def _happened_ns(self, batch: Batch, row: int) -> int:
        """Return the monotonic time at which a row's value occurred."""
        time_ns: int | None = item_at(batch.source_time_ns, row)
        if time_ns is None or batch.columns is None:
            return batch.monotonic_ns
        return min(time_ns - self.clock_offset_ns, batch.monotonic_ns)

    def _on_condition_change(self, batch: Batch, at_ns: int, *, is_true: bool | None) -> Iterator[Batch]:
        before, self._is_true = self._is_true, is_true
        is_open = self.start_ns != NEVER_NS
        if before is None:
            self._known_ns = batch.monotonic_ns
        if is_true is None:  # the span may end while the condition is unknown
            for running in self.running:
                running.is_partial = True
        elif is_true and not is_open:
            self.aggregate_until(at_ns)
            self._start_span(at_ns + self.clock_offset_ns, is_partial=before is None)
            self.opening_ns = self.start_ns if self.plan.so_far else None
        elif is_open and not is_true:
            self.aggregate_until(at_ns)
            final = self._batch(batch.received_ns, batch.monotonic_ns, is_finished=True)
            if self.plan.so_far:
                self._date(final, max(self.start_ns, at_ns + self.clock_offset_ns - LAST_MOMENT_NS))
            self.opening_ns = None
            self.start_ns = self.end_ns = self.next_ns = NEVER_NS
            yield final

    def _start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:
        self.start_ns, self.next_ns = wall_ns, self._next_ns(wall_ns)
        for running in self.running:
            running.start_span(wall_ns - self.clock_offset_ns, is_partial=is_partial)
            if running.quality & LEVEL_MASK:  # changes during the outage may not belong to any span
                running.before = forget_level(running.function, running.before)

    def _results(self, result_of: Callable[[RunningTag, Point], ValueAndQuality]) -> list[ValueAndQuality]:
        """Even a false `stuck` is in doubt after a gap, in which the span may have ended."""
        pairs = zip(self.running, super()._results(result_of), strict=True)
        return [(value, quality or PARTLY_KNOWN * running.is_partial) for running, (value, quality) in pairs]

    def _missing_range(self, _unknown_from_ns: int | None, to_ns: int) -> tuple[int, int, int]:
        return to_ns, 0, to_ns  # nothing, because the history does not show when a span began

    def _resume_span(self, first: SavedTag, _saved: Mapping[int, SavedTag], _at: Resumption) -> None:
        if first.start_ns != NEVER_NS:
            self._start_span(first.start_ns, is_partial=True)

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        is_whole = tag.is_whole and at.cause is Cause.TAKEOVER
        super()._resume_tag(column, msgspec.structs.replace(tag, is_whole=is_whole), at)

    def follow_condition(self, start_ns: int, wall_ns: int) -> None:
        """Take the start of a `while` span from the partner, or its end if the condition is unknown here."""
        if start_ns == self.start_ns:
            return
        if self._is_true is not None:
            last = self.results.of(0)
            if NEVER_NS not in {start_ns, self.start_ns} and (last is None or last.start_ns < start_ns):
                self.start_ns = start_ns
        elif start_ns == NEVER_NS:
            self.start_ns = self.end_ns = self.next_ns = NEVER_NS
        else:
            self._start_span(wall_ns, is_partial=True)
            self.start_ns = start_ns

    def start_from_held_values(self) -> None:
        """Do nothing: a span starts with its condition."""

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        super().adopt(old, columns)
        self._is_true, self._known_ns = old._is_true, old._known_ns
        self.next_ns = self._next_ns(self.next_ns) if self.next_ns != NEVER_NS else old.next_ns
