"""Builds the result batches of a group, and remembers those of its last finished span."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from gateway.core.batch import Batch, BatchCause, BatchKind, all_columns
from gateway.core.compact_values import compact
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.pipeline.windows.plan import WindowGroup
from gateway.pipeline.windows.saved import (
    LastSpan,
    SpanResult,
)


class SpanResults:
    """The published results of one group, by column."""

    __slots__ = ("_plan", "_running", "inherited", "last")

    def __init__(self, plan: WindowGroup) -> None:
        self._plan: Final = plan
        self.inherited: dict[int, SpanResult] = {}  # from a previous run or configuration, or corrected
        self.last: LastSpan | None = None  # the last results published since then
        self._running: LastSpan | None = None  # the last values of `so_far` or `over`, if any is an estimate

    def publish(
        self,
        results: Sequence[tuple[Value, Quality]],
        *,
        start_ns: int,
        wall_ns: int,
        monotonic_ns: int,
        is_finished: bool,
        proven: Mapping[int, float] | None = None,
    ) -> Batch:
        """Return an event dated at the span's start if it is finished, otherwise an ordinary scan."""
        quality = tuple([quality for _, quality in results])
        is_event = is_finished and self._plan.is_of_spans
        batch = Batch(
            layout=self._plan.layout,
            values=tuple([value for value, _ in results]),
            quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
            received_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            columns=all_columns(len(results)) if is_event else None,
            kind=BatchKind.EVENT if is_event else BatchKind.SCAN,
            cause=BatchCause.EVENT if is_event else BatchCause.CYCLIC,
            source_time_ns=start_ns if is_event else None,
        )
        if is_event:
            self.inherited, self.last = (
                {},
                LastSpan(start_ns, compact(batch.values), batch.quality, proven or None),
            )
        self._running = (
            LastSpan(start_ns, batch.values, batch.quality, proven) if proven and not is_event else None
        )
        return batch

    def current(self, column: int) -> SpanResult | None:
        """Return the result that a tag shows, if that is of a finished span or may be an estimate."""
        return self.of(column) if self._running is None else self._running.result(column)

    def correct(self, results: Mapping[int, SpanResult]) -> None:
        """Replace results of the last finished span, by column, in what is saved for a restart."""
        if (last := self.last) is not None:
            self.inherited, self.last = (
                {column: last.result(column) for column in range(len(last.values))},
                None,
            )
        self.inherited |= results

    def of(self, column: int) -> SpanResult | None:
        """Return the last published result of a tag, or None."""
        return self.inherited.get(column) if self.last is None else self.last.result(column)
