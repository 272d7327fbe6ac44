"""Finds the highest `delta` that buffered readings would have given if they had arrived in time.

Their own spans have been published, so they count in a later one, as an estimate. Only the alarms of that
result use the peak: it is no share of the later span, and would distort a sum or mean of spans.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import tzinfo
from typing import Final

from gateway.core.aggregates.meter import Meter, advance, increase, is_exact
from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.windows.backlogs import IN_TRANSIT_NS
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan


class _Rises:
    """The readings of one `delta`, in the spans of their own times. An `every` span is a single step."""

    def __init__(self, plan: WindowGroup, zone: tzinfo, reading: float, time_ns: int) -> None:
        self._plan: Final = plan
        self._zone: Final = zone
        self._meter, self._time_ns = Meter(reading), time_ns
        self._buffered_ns = 0  # the time of the last buffered reading
        self._interval_ns = 0  # between the last two readings
        self._step_ns = self._bounds_ns(time_ns)
        self._amounts: dict[int, float] = {}  # by the start of each step of the last span
        self._arrived_ns = 0  # `Group.start_ns` at the last reading, or 0 if its span has no buffered one
        self._peak, self._peak_ns = 0.0, 0  # of the finished steps, and its `_arrived_ns`

    def _bounds_ns(self, time_ns: int) -> tuple[int, int]:
        if self._plan.every is not None:
            return self._plan.every.bounds_ns(time_ns, self._zone)
        start_ns = time_ns - time_ns % self._plan.step_ns
        return start_ns, start_ns + self._plan.step_ns

    def add(self, reading: float, time_ns: int, arrived_ns: int, *, is_buffered: bool) -> None:
        """Count the step to a reading, unless it is a jump, or crosses a hole in the readings."""
        before, interval_ns = self._meter, time_ns - self._time_ns
        is_counted = interval_ns >= 0
        if not self._step_ns[0] <= time_ns < self._step_ns[1]:
            is_counted &= interval_ns <= 2 * self._interval_ns
            rise = sum(self._amounts.values())
            if self._arrived_ns and (rise >= self._peak or self._has_left(self._arrived_ns)):
                self._peak, self._peak_ns = rise, self._arrived_ns
            self._step_ns = self._bounds_ns(time_ns)
            first_ns = self._step_ns[1] - self._plan.over_ns
            self._amounts = {at: amount for at, amount in self._amounts.items() if first_ns <= at < time_ns}
        self._meter = advance(before, reading)[0] if is_counted else Meter(reading)
        self._buffered_ns = time_ns if is_buffered else self._buffered_ns
        self._time_ns, self._interval_ns = time_ns, interval_ns
        self._arrived_ns = arrived_ns if self._buffered_ns >= self._step_ns[0] - self._plan.over_ns else 0
        if is_counted:
            amount, step_ns = increase(before, self._meter), self._step_ns[0]
            amount = amount if is_exact(before, self._meter) else min(amount, 0)
            self._amounts[step_ns] = self._amounts.get(step_ns, 0) + amount

    def _has_left(self, start_ns: int) -> bool:
        """Return whether a result no longer contains the readings of `_peak`."""
        return self._peak_ns < start_ns - self._plan.over_ns

    def peak(self, start_ns: int) -> float:
        """Return the highest rise among the readings that a result contains."""
        rises = (self._peak, self._peak_ns), (sum(self._amounts.values()), self._arrived_ns)
        return max([rise for rise, at in rises if 0 <= start_ns - at <= self._plan.over_ns], default=0.0)


class BufferedPeaks:
    """Follows the inputs of `delta` that have device times. A leak may begin before the buffering does."""

    def __init__(self, plan: WindowPlan, groups: Sequence[Group]) -> None:
        self._zone: Final = plan.zone
        self._groups: Final = groups
        self._of_spans: Final = plan.of_spans
        # by input layout and its column: each group, with the column of its `delta`
        self._deltas: dict[Layout, dict[int, list[tuple[Group, int]]]] | None = None
        self._rises: Final[dict[tuple[Group, int], _Rises]] = {}

    def _find_deltas(self) -> dict[Layout, dict[int, list[tuple[Group, int]]]]:
        deltas: dict[Layout, dict[int, list[tuple[Group, int]]]] = {}
        for group in self._groups:
            plan = group.plan
            for column, tag in enumerate(plan.tags if plan.condition is None and not plan.late_ns else ()):
                source = plan.sources[tag.source]
                if tag.function == "delta" and not tag.may_fall and source not in self._of_spans:
                    deltas.setdefault(source, {}).setdefault(tag.column, []).append((group, column))
        return deltas

    def add_batch(self, batch: Batch) -> None:
        """Process a batch that has device times."""
        if self._deltas is None:  # most sites never need them
            if batch.layout.is_of_spans:
                return
            self._deltas = self._find_deltas()
        if (deltas := self._deltas.get(batch.layout)) is None or batch.is_repeated:
            return
        for row, at in enumerate(columns_of(batch)):
            time_ns, value = item_at(batch.source_time_ns, row), batch.values[row]
            if at not in deltas or time_ns is None or not isinstance(value, int | float) or value != value:
                continue
            if of_value(item_at(batch.quality, row)) & LEVEL_MASK:
                continue
            is_buffered = batch.received_ns - time_ns > IN_TRANSIT_NS
            for group, column in deltas[at]:
                if (rises := self._rises.get((group, column))) is None:
                    rises = self._rises[group, column] = _Rises(group.plan, self._zone, value, time_ns)
                rises.add(value, time_ns, group.start_ns, is_buffered=is_buffered)

    def adopt(self, old: BufferedPeaks) -> None:
        """Carry over the readings of unchanged tags after a reload."""
        kept = {(at.plan.identity, at.plan.state_key(n)): rises for (at, n), rises in old._rises.items()}
        for group in self._groups if kept else ():
            for column, key in enumerate(group.plan.state_keys()):
                if (rises := kept.get((group.plan.identity, key))) is not None:
                    self._rises[group, column] = rises

    def of(self, group: Group, column: int, start_ns: int) -> float:
        """Return the highest rise of a span among the buffered readings that a result contains, or 0."""
        rises = self._rises.get((group, column))
        return 0.0 if rises is None else rises.peak(start_ns)
