"""Completes a span that ended while the gateway was off after a crash, from what the journal recorded.

The saved state of such a span is up to a minute old, or missing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, State, join_backfill
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.plan import WindowGroup
from gateway.pipeline.windows.running import proven_value, result
from gateway.pipeline.windows.saved import SavedTag, SpanResult, span_result


class InterruptedSpan:
    """The span of one group in which the previous run ended. Times are by the wall clock."""

    def __init__(
        self,
        plan: WindowGroup,
        bounds_ns: tuple[int, int],
        saved: Mapping[int, SavedTag],
        publish: Callable[[Mapping[int, SpanResult]], None],
    ) -> None:
        """`saved` is keyed by column.

        `publish` receives the results that differ from those of the saved state.
        """
        self.plan: Final = plan
        self._start_ns, self._end_ns = bounds_ns
        self._states: Final[dict[int, State]] = {}
        self._from_ns = self._start_ns
        self._publish: Final = publish
        for column, tag in saved.items():
            if self._start_ns <= tag.start_ns < self._end_ns:
                self._states[column] = tag.state
                self._start_ns, self._from_ns = tag.start_ns, max(self._from_ns, tag.until_ns)

    def missing(self) -> Iterator[BackfillRequest]:
        """Yield the query for the part that was not saved."""
        plan = self.plan
        tags = [
            MissingTag.of(plan, column)
            for column, tag in enumerate(plan.tags)
            if not plan.sources[tag.source].is_of_spans
        ]
        if self._from_ns < self._end_ns:
            yield BackfillRequest(tags, self._from_ns, self._end_ns, 0, self._start_ns, self._fill)

    def pack(self) -> None:
        """Do nothing: unlike a group, it has no tags to pack."""

    def _fill(self, history: Mapping[int, TagHistory]) -> None:
        results = {}
        for column, stored in history.items():
            tag, point = self.plan.tags[column], self.plan.layout.points[column]
            function, saved = TAG_FUNCTIONS[tag.function], self._states.get(column)
            completed = join_backfill(function, saved, stored.states[0])
            old, new = (
                result(tag, point, function, state, 0, is_whole=False) for state in (saved, completed)
            )
            if new != old:
                results[column] = span_result(*new, self._start_ns, proven_value(tag, completed))
        if results:
            self._publish(results)
