"""Calculates the tags whose inputs are results of the same spans, by joining those on the span's start."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, all_columns, columns_of
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, SPAN_START
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.snapshot import Cause, RunningSpans, StateSnapshot, Total, by_identity
from gateway.pipeline.flow.calculated.span_series import Arrival, SpanSeries, evaluate
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import Image

_NEVER_READ: Final[ValueAndQuality] = (None, BAD | NOT_YET_READ)


class SpanJoin:
    """The calculated tags that have a span grid. Performs no I/O."""

    def __init__(self, plan: VirtualPlan) -> None:
        # in dependency order
        self._series: Final = [SpanSeries(point) for point in plan.points if point.grid is not None]
        self._names: Final = [series.point.shown.point.name for series in self._series]
        self._users: Final[dict[str, list[tuple[int, int]]]] = {}  # (series, input position) by input
        for number, series in enumerate(self._series):
            for position, source in enumerate(series.point.inputs):
                self._users.setdefault(source.tag, []).append((number, position))
        self.inputs: Final = {
            layout: {
                column: point.name for column, point in enumerate(layout.points) if point.name in self._users
            }
            for layout in plan.read
            if layout.is_of_spans
        }
        self._outputs: Final = {
            point.name: (layout, column)
            for layout in plan.layouts
            if layout.is_of_spans
            for column, point in enumerate(layout.points)
        }
        self._numbers: Final = {name: number for number, name in enumerate(self._names)}
        self.proven_input: Callable[[str, Value], Value] = lambda _name, _value: None  # as `proven`
        self.is_unsaved = False  # as in `Evaluator`
        self._changed: set[int] = set()  # series with new inputs
        self._unsaved: Final[set[int]] = set()  # as in `Evaluator`
        self._waiting: set[int] = set()  # series with an incomplete span
        self._moved: list[int] = []  # series whose result a reload has moved to a new layout
        self._current: dict[str, ValueAndQuality] = {}  # without overrides
        self._forced: Mapping[str, ValueAndQuality] = {}
        self._toggled: set[str] = set()  # tags whose override has changed

    def add(self, batch: Batch) -> bool:
        """Store results of windows, and return whether any is the first for its span."""
        names, is_first = self.inputs.get(batch.layout, {}), False
        arrival = None
        for row, column in enumerate(columns_of(batch)):
            if column not in names or (start_ns := item_at(batch.source_time_ns, row)) is None:
                continue
            if arrival is None or arrival.start_ns != start_ns:
                time_quality = item_at(batch.time_quality, row) | SPAN_START
                arrival = Arrival(start_ns, batch.cause, time_quality, batch.received_ns, batch.monotonic_ns)
            value, quality = batch.values[row], item_at(batch.quality, row)
            proven = self.proven_input(names[column], value) if quality & PARTIAL else None
            is_first |= self._pass_on(names[column], (value, quality), arrival, proven)
        return is_first

    def proven(self, name: str, value: Value) -> Value:
        """Return what the readings prove if the current value of a tag is an estimate, or else None."""
        result, proven = self._series[self._numbers[name]].proven() if name in self._numbers else (None, None)
        return proven if result == value else None

    def _pass_on(self, name: str, value: ValueAndQuality, arrival: Arrival, proven: Value) -> bool:
        if arrival.cause is not BatchCause.HISTORY:
            self._current[name] = value
        is_first = False
        for number, position in self._users.get(name, ()):
            is_first |= self._series[number].add(position, value, arrival, proven)
            self._changed.add(number)
        return is_first

    def check_waiting(self) -> None:
        """Let the next call of `results` end the spans that have waited long enough."""
        self._changed |= self._waiting
        self._waiting = set()

    def results(self, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Return the results of the spans that are complete or corrected, oldest first."""
        rows: dict[tuple[int, BatchCause, int, Layout], dict[int, ValueAndQuality]] = {}
        while self._moved:
            number = self._moved.pop()
            if (latest := self._series[number].latest()) is not None:
                (arrival, result), (layout, column) = latest, self._outputs[self._names[number]]
                rows.setdefault((arrival.start_ns, BatchCause.INTEGRITY, arrival.time_quality, layout), {})[
                    column
                ] = result
        queue = sorted(self._changed)
        while queue:
            number = heapq.heappop(queue)
            series, name = self._series[number], self._names[number]
            layout, column = self._outputs[name]
            for arrival, result in series.calculate(monotonic_ns, self._forced, is_unsaved=self.is_unsaved):
                rows.setdefault((arrival.start_ns, arrival.cause, arrival.time_quality, layout), {})[
                    column
                ] = result
                for user, _ in self._users.get(name, ()):
                    if user not in self._changed:
                        self._changed.add(user)
                        heapq.heappush(queue, user)
                self._pass_on(name, result, arrival, series.proven(arrival.start_ns)[1])
                if series.point.is_saved:
                    self._unsaved.add(number)
            if series.is_pending:
                self._waiting.add(number)
        self._changed = set()
        batches = []
        for (start_ns, cause, time_quality, layout), results in sorted(
            rows.items(), key=lambda row: row[0][0]
        ):
            batch = _event(layout, results, received_ns, monotonic_ns)
            batch.source_time_ns, batch.cause, batch.time_quality = start_ns, cause, time_quality
            batches.append(batch)
        return batches

    def take_unsaved(self) -> list[Count]:
        """Return the state of the tags with `prev` that have had a result since the last call."""
        counts = [self._series[number].count() for number in sorted(self._unsaved)]
        self._unsaved.clear()
        return counts

    def add_to(self, snapshot: StateSnapshot) -> StateSnapshot:
        """Return the snapshot of the other calculated tags, with the state of these."""
        totals = by_identity(Total(series.count()) for series in self._series if series.point.is_saved)
        spans = RunningSpans(self._series, self._outputs, self._current, self._forced)
        return msgspec.structs.replace(snapshot, totals={**snapshot.totals, **totals}, spans=spans)

    def resume(self, snapshot: StateSnapshot, cause: Cause, image: Image) -> None:
        """Continue from a snapshot."""
        for series in self._series:
            total = snapshot.total_of(series.point) if series.point.is_saved else None
            if total is not None and (cause is not Cause.TAKEOVER or series.can_follow(total.count)):
                series.resume(total.count)
        if cause is not Cause.TAKEOVER:
            self.is_unsaved = snapshot.is_unsaved
            self._continue_series(snapshot.spans, image)

    def _continue_series(self, other: RunningSpans, image: Image) -> None:
        """Continue the unchanged tags of `other`, and give new tags the last span."""
        previous = {series.point.reload_key: series for series in other.series}
        self._forced = other.forced
        self._current = {name: value for name, value in other.current.items() if name in self._users}
        latest: dict[str, tuple[Arrival, ValueAndQuality]] = {}
        for layout in self.inputs:
            for reading in image.snapshot(layout).view().readings():
                if (start_ns := reading.source_time_ns) is not None:
                    arrival = Arrival(
                        start_ns, BatchCause.INTEGRITY, SPAN_START, reading.received_ns, reading.monotonic_ns
                    )
                    latest[reading.point.name] = arrival, (reading.value, reading.quality)
        for number, series in enumerate(self._series):
            name, old = self._names[number], previous.get(series.point.reload_key)
            self._changed.add(number)
            if old is not None and old.continue_as(series.point):
                self._series[number] = old
                if (last := old.latest()) is not None:
                    latest[name] = msgspec.structs.replace(last[0], cause=BatchCause.INTEGRITY), last[1]
                if other.outputs.get(name) != self._outputs[name]:
                    self._moved.append(number)
                continue
            if latest and series.point.is_saved:  # a new total starts with the next span
                series.exclude_repetitions()
            for position, source in enumerate(series.point.inputs):
                if source.tag in latest:
                    series.add(position, latest[source.tag][1], latest[source.tag][0])
        self._current |= {name: value for name, (_, value) in latest.items()}

    def force(self, values: Mapping[str, ValueAndQuality]) -> None:
        """Set the operator overrides by tag. They replace the inputs of the spans that end from now on."""
        self._toggled |= {
            name for name in (*values, *self._forced) if values.get(name) != self._forced.get(name)
        }
        self._forced = dict(values)

    def override_results(self, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Return the current values that `force` has changed. They belong to no span."""
        changed, self._toggled = self._toggled, set()
        rows: dict[Layout, dict[int, ValueAndQuality]] = {}
        for name, series in zip(self._names, self._series, strict=True):
            tags = [source.tag for source in series.point.inputs]
            if not (series.point.is_stateful or changed.isdisjoint(tags)):
                inputs = [self._forced.get(tag) or self._current.get(tag, _NEVER_READ) for tag in tags]
                layout, column = self._outputs[name]
                rows.setdefault(layout, {})[column] = self._current[name] = evaluate(series.point, inputs)
                changed.add(name)
        return [_event(layout, results, received_ns, monotonic_ns) for layout, results in rows.items()]


def _event(
    layout: Layout, results: Mapping[int, ValueAndQuality], received_ns: int, monotonic_ns: int
) -> Batch:
    columns = all_columns(len(layout)) if len(results) == len(layout) else tuple(sorted(results))
    values, quality = zip(*[results[column] for column in columns], strict=True)
    return Batch(
        layout=layout,
        values=values,
        quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
        columns=columns,
        received_ns=received_ns,
        monotonic_ns=monotonic_ns,
        kind=BatchKind.EVENT,
        cause=BatchCause.EVENT,
    )
