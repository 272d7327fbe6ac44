"""Finds the spans whose readings are not consecutive, because the gateway's clock was set back."""

from __future__ import annotations

from typing import Final

from gateway.core.samples import Sample
from gateway.pipeline.journal.span_grid import Spans


class SpanOrder:
    """Follows one point through the spans, in recording order.

    A span that is entered again counts what a counter rose in between, and the next one then continues from
    a reading that is newer than its own.
    """

    def __init__(self, spans: Spans) -> None:
        self.out_of_order: Final[set[int]] = set()
        self._spans: Final = spans
        self._visited: Final[set[int]] = set()
        self._current = 0, 0  # start and end; empty outside the spans

    def visit(self, sample: Sample, until_ns: int) -> None:
        """Record that a sample was read, and held until `until_ns`."""
        if sample.is_device_time:
            return
        spans, from_ns, last_ns = self._spans, sample.time_ns, max(sample.time_ns, until_ns - 1)
        if self._current[0] <= from_ns < self._current[1]:
            from_ns = self._current[1]
        if from_ns > last_ns:
            return
        from_ns = max(from_ns, spans.from_ns)
        while from_ns <= last_ns and from_ns < spans.to_ns:
            index = spans.index(from_ns)
            self.out_of_order.update(self._visited & {index, index + 1})
            self._visited.add(index)
            self._current = spans.bounds(index)
            from_ns = self._current[1]
        if not spans.from_ns <= last_ns < spans.to_ns:
            self._current = 0, 0
