"""Gives each span one result in a pair: a standby holds its own back, and uses the active gateway's."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.core.quality import SPAN_START
from gateway.pipeline.flow.reporting.batch_rows import item_at, slice_batch
from gateway.pipeline.windows.saved import NEVER_NS, SavedTag, SpanResult, republish_batch, span_result

HOLD_NS: Final = 60 * NS_PER_S  # longer than a failover


class _Current(NamedTuple):
    result: SpanResult
    is_early: bool  # it is the partner's, and the span has not ended here yet


class HeldResults:
    """The results of finished spans that wait for the partner's, or for a takeover."""

    def __init__(self, is_standby: Callable[[], bool]) -> None:
        self.batches: Final[dict[Layout, list[Batch]]] = {}
        self.partner_ns: Final[dict[Layout, int]] = {}  # the start of the partner's last finished span
        self.on_result: Callable[[], None] = lambda: None  # called for held and for published results
        self._is_standby: Final = is_standby
        self._current: dict[Layout, dict[int, _Current]] = {}

    def screen(self, batch: Batch) -> Iterator[Batch]:
        """Yield the part of a local result that is published now."""
        self.on_result()
        if self._is_standby():
            self.batches.setdefault(batch.layout, []).append(batch)
        else:
            yield from self._publish(batch)

    def release(self, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results that the partner has not replaced in time, or all after a takeover."""
        until_ns = monotonic_ns - HOLD_NS if self._is_standby() else NEVER_NS
        due = []
        for layout, batches in list(self.batches.items()):
            due += [batch for batch in batches if batch.monotonic_ns <= until_ns]
            self._keep(layout, [batch for batch in batches if batch.monotonic_ns > until_ns])
        for batch in sorted(due, key=lambda batch: batch.monotonic_ns):
            yield from self.screen(batch) if until_ns == NEVER_NS else self._publish(batch)

    def _publish(self, batch: Batch) -> Iterator[Batch]:
        current, rows = self._current.setdefault(batch.layout, {}), []
        for row, column, result in _results(batch):
            known = current.get(column)
            if known is not None and known.is_early and known.result.start_ns == result.start_ns:
                current[column] = known._replace(is_early=False)
                continue  # the partner's clock is ahead; a further result is a correction
            rows.append(row)
            if batch.cause is not BatchCause.HISTORY:
                current[column] = _Current(result, is_early=False)
        yield from _select(batch, rows)

    def replace(
        self, layout: Layout, tags: Mapping[int, SavedTag], wall_ns: int, monotonic_ns: int, *, is_fresh: bool
    ) -> Batch | None:
        """Drop the results of spans that the partner has finished, and return its new results."""
        remaining: list[Batch] = []
        ended: set[tuple[int, int]] = set()
        for batch in self.batches.get(layout, ()):
            ended.update((column, result.start_ns) for _, column, result in _results(batch))
            rows = [row for row, at, result in _results(batch) if not _has_finished(tags.get(at), result)]
            remaining += _select(batch, rows)
        self._keep(layout, remaining)
        current, copies = self._current.setdefault(layout, {}), {}
        for column, tag in tags.items():
            told, known = tag.told, current.get(column)
            if told is not None and known is not None and told.is_same(known.result):
                current[column] = known._replace(result=told)
            elif told is not None and (known is None or is_fresh or told.start_ns > known.result.start_ns):
                copies[column], current[column] = told, _Current(told, is_early=True)
            if told is not None:
                self.partner_ns[layout] = told.start_ns
            if told is not None and (column, told.start_ns) in ended:
                current[column] = current[column]._replace(is_early=False)
        if (copy := republish_batch(layout, copies, wall_ns, monotonic_ns)) is not None:
            copy.cause, copy.time_quality = BatchCause.EVENT, SPAN_START
        return copy

    def current(self, layout: Layout) -> dict[int, SpanResult]:
        """Return the last published results of a group, by column."""
        return {column: known.result for column, known in self._current.get(layout, {}).items()}

    def reload(self, layouts: set[Layout]) -> list[Batch]:
        """Forget all other layouts. Remove and return the held results, which may need a new layout."""
        self._current = {layout: known for layout, known in self._current.items() if layout in layouts}
        self.partner_ns.clear()
        return [batch for layout in list(self.batches) for batch in self.batches.pop(layout)]

    def _keep(self, layout: Layout, batches: list[Batch]) -> None:
        if batches:
            self.batches[layout] = batches
        else:
            self.batches.pop(layout, None)


def _results(batch: Batch) -> Iterator[tuple[int, int, SpanResult]]:
    """Yield each row with its column and result."""
    for row, column in enumerate(columns_of(batch)):
        start_ns = item_at(batch.source_time_ns, row) or 0
        yield row, column, span_result(batch.values[row], item_at(batch.quality, row), start_ns)


def _select(batch: Batch, rows: list[int]) -> Iterator[Batch]:
    if len(rows) == len(batch.values):
        yield batch
    elif rows:
        columns = columns_of(batch)
        yield slice_batch(batch, columns=tuple([columns[row] for row in rows]), rows=rows)


def _has_finished(partner: SavedTag | None, result: SpanResult) -> bool:
    """Return whether the partner has published a span. With `while`, its start may differ by a scan."""
    if partner is None or partner.told is None:
        return False
    return result.start_ns <= partner.told.start_ns or result.start_ns < min(
        partner.start_ns, partner.until_ns
    )
