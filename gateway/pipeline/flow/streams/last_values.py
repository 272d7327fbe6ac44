"""The last values of bad points, which telecontrol servers send together with the quality.

They travel next to the values, in `Batch.last_values` and `Snapshot.last_values`, so that a bad point has no
value for any other receiver.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.point import Layout, Value
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import select_rows
from gateway.pipeline.flow.reporting.deadbands import deadband_of
from gateway.pipeline.flow.streams.sequencer import Sequencer
from gateway.pipeline.flow.streams.stream import ReportStream
from gateway.pipeline.flow.values.image import Image

if TYPE_CHECKING:  # a site without expressions does not load them
    from gateway.pipeline.flow.conversion.expressions import TagExpression


class ServedExpression(NamedTuple):
    """The `expr` of an exposed point, and the position of its result."""

    source_column: int
    layout: Layout
    column: int
    expression: TagExpression


class LastValuePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The points of one configuration that keep their last values."""

    columns: Mapping[Layout, frozenset[int]]
    expressions: Mapping[Layout, list[ServedExpression]]  # by the layout of the input
    stream_prefix: str  # of the streams that get the values
    key: Callable[[Layout, int], Hashable]  # a value outlasts a reload if its key is unchanged


class LayoutLastValues:
    """Saves the values of one layout just before a bad quality removes them from the image."""

    def __init__(self, snapshot: Snapshot, columns: frozenset[int]) -> None:
        self.snapshot: Final = snapshot
        self.columns: Final = columns
        self.saved: Final[dict[int, Value]] = {}  # by column; valid while the image has no value
        self.outdated: Final[set[int]] = set()  # columns whose value in the image has an earlier origin
        self.reported: Final[dict[int, Value]] = {}  # by column, while `saved` differs within the deadband
        self.feeds: Final[list[ReportStream]] = []
        snapshot.last_values = self.saved
        snapshot.watchers += (self._on_batch,)

    def close(self) -> None:
        """Stop following the snapshot."""
        snapshot = self.snapshot
        snapshot.last_values = None
        snapshot.watchers = tuple(watcher for watcher in snapshot.watchers if watcher != self._on_batch)

    def value(self, column: int) -> Value:
        """Return the current or else the last value of a point, or None."""
        current = None if column in self.outdated else self.snapshot.current_at((column,))[0][column]
        return self.saved.get(column) if current is None else current

    def for_report(self, batch: Batch) -> dict[int, Value] | None:
        """Return `Batch.last_values` for a report to a server."""
        if None not in batch.values:
            return None
        for column in columns_of(batch) if self.reported else ():
            self.reported.pop(column, None)
        recorded = batch.last_values or {}
        return {
            row: last
            for row, column in enumerate(columns_of(batch))
            if batch.values[row] is None
            and (last := recorded[row] if row in recorded else self.value(column)) is not None
        }

    def _on_batch(self, batch: Batch) -> None:
        """Handle a batch that the snapshot does not include yet."""
        if not (batch.quality or self.outdated) or batch.cause is BatchCause.HISTORY:
            return
        is_unchanged = batch.columns is None and batch.quality == self.snapshot.quality
        if batch.last_values or (not is_unchanged and None in batch.values):
            self._save(batch)
        if self.outdated:
            rows = zip(columns_of(batch), batch.quality_column(), strict=True)
            self.outdated.difference_update(column for column, quality in rows if not quality & q.STALE)

    def _save(self, batch: Batch) -> None:
        by_row, latest = dict(batch.last_values or {}), dict[int, Value]()
        for row, column in enumerate(columns_of(batch)):
            if batch.values[row] is not None:
                latest[column] = batch.values[row]
            elif column in self.columns:
                previous = latest[column] if column in latest else self.value(column)
                latest[column] = self.saved[column] = by_row.setdefault(row, previous)
        if batch.columns is not None:  # events can repeat a point, so each row needs its own value
            batch.last_values = by_row


def _differs(value: Value, last: Value, deadband: float) -> bool:
    if isinstance(value, int | float) and isinstance(last, int | float):
        return abs(value - last) > deadband
    return value != last


class LastValues:
    """The last values of all served points."""

    def __init__(self, sequencer: Sequencer) -> None:
        self._sequencer: Final = sequencer
        self._plan: LastValuePlan | None = None
        self._layouts: dict[Layout, LayoutLastValues] = {}

    def compute_keys(self, plan: LastValuePlan) -> None:
        """Fill the caches of the keys that `configure(plan)` will compare. Safe in a thread."""
        for each in (self._plan, plan) if self._plan is not None and self._plan.columns else ():
            for layout, columns in each.columns.items():
                for column in columns:
                    each.key(layout, column)

    def configure(
        self, plan: LastValuePlan, image: Image, feeds: Mapping[Layout, Iterable[ReportStream]]
    ) -> None:
        """Apply a configuration. A point whose key has changed loses its last value."""
        previous, values = self._layouts, dict(self._values_by_key())
        for tracker in previous.values():
            tracker.close()
        self._plan, self._layouts = plan, {}
        for layout, columns in plan.columns.items():
            tracker = self._layouts[layout] = LayoutLastValues(image.snapshot(layout), columns)
            for column in columns if previous else ():
                if (value := values.get(plan.key(layout, column))) is not None:
                    tracker.saved[column] = value
                elif (
                    layout in previous
                    and column in previous[layout].columns
                    and tracker.value(column) is not None
                ):
                    tracker.outdated.add(column)
            for feed in feeds.get(layout, ()):
                if feed.name.startswith(plan.stream_prefix):
                    feed.last_values = tracker.for_report
                    tracker.feeds.append(feed)

    def _values_by_key(self) -> Iterator[tuple[Hashable, Value]]:
        if self._plan is not None:
            for layout, tracker in self._layouts.items():
                for column in tracker.columns:
                    yield self._plan.key(layout, column), tracker.value(column)

    def convert(self, source: Batch, results: Iterable[Batch]) -> Iterator[Batch]:
        """Yield the calculated `results` of a batch, and pass its flagged values through exposed expressions.

        The caller must put each result before it requests the next.
        """
        flagged = self._converted(source)
        source_columns = columns_of(source)
        event_counts: Mapping[int, int] = Counter(source_columns) if flagged else {}
        for result in results:
            by_row: dict[int, Value] = {}
            for row, column in enumerate(result.columns or ()):
                if result.values[row] is None and (match := flagged.get((result.layout, column))):
                    source_row, value = match
                    if event_counts[source_columns[source_row]] == 1:
                        by_row[row] = value
            result.last_values = by_row or None
            yield result
        for (layout, column), (row, value) in flagged.items():
            tracker = self._layouts[layout]
            if tracker.snapshot.values[column] is None and tracker.saved.get(column) != value:
                tracker.saved[column] = value
                self._report(tracker, column, source, row)

    def report_suppressed(self, batch: Batch, reported: Batch | None) -> None:
        """Report the flagged values that `reported` omits. The image must not have the batch yet."""
        if (tracker := self._layouts.get(batch.layout)) is None:
            return
        columns, done = columns_of(batch), set(() if reported is None else columns_of(reported))
        for row, value in (batch.last_values or {}).items():
            if (column := columns[row]) in tracker.columns and column not in done:
                last = tracker.reported.setdefault(column, tracker.saved.get(column))
                tracker.saved[column] = value
                if _differs(value, last, deadband_of(batch.layout, column)):
                    self._report(tracker, column, batch, row)

    def _converted(self, source: Batch) -> dict[tuple[Layout, int], tuple[int, Value]]:
        """Return the source row and the result of each expression whose input ends with a flagged value."""
        converted: dict[tuple[Layout, int], tuple[int, Value]] = {}
        if self._plan is None or source.layout not in self._plan.expressions or not source.last_values:
            return converted
        last_rows = {column: row for row, column in enumerate(columns_of(source))}
        for served in self._plan.expressions[source.layout]:
            row = last_rows.get(served.source_column, -1)
            if (raw := source.last_values.get(row)) is not None:
                value, _quality = served.expression.evaluate((raw,), q.GOOD)
                if value is not None:
                    converted[served.layout, served.column] = row, value
        return converted

    def _report(self, tracker: LayoutLastValues, column: int, source: Batch, row: int) -> None:
        """Report a change of a flagged value to the servers. For other receivers, nothing has changed."""
        for feed in tracker.feeds:
            if column in feed.reporter.columns:
                event = select_rows(source, [row])
                event.layout, event.columns = tracker.snapshot.layout, (column,)
                event.native = event.last_values = event.read_ns = None
                self._sequencer.emit(feed, event)
