"""Finds the spans in which a counter steps because its tag was redefined, and not because it counted."""

from __future__ import annotations

from typing import Final

from gateway.core.changes.past_points import PastPoint
from gateway.core.samples import Sample
from gateway.pipeline.journal.span_grid import Spans
from gateway.pipeline.journal.span_summary import is_usable, to_number


class SpanRedefinitions:
    """Follows the good readings of one tag, in the order in which `delta` compares them."""

    def __init__(self, spans: Spans) -> None:
        self.indexes: Final[set[int]] = set()
        self._spans: Final = spans
        self._latest: Sample | None = None
        self._before_outage: Sample | None = None

    def add(self, sample: Sample) -> None:
        """Add the tag's next value."""
        self._latest = self._step(self._latest, sample)

    def start_outage(self) -> None:
        """Note that stored events may later be inserted after the latest value."""
        self._before_outage = self._latest

    def fill_outage(self, sample: Sample) -> None:
        """Add a stored event from the latest outage."""
        self._before_outage = self._step(self._before_outage, sample)

    def _step(self, previous: Sample | None, sample: Sample) -> Sample | None:
        if not is_usable(sample) or to_number(sample.value) is None:
            return previous
        point, spans = sample.point, self._spans
        if previous and isinstance(point, PastPoint) and spans.from_ns <= sample.time_ns < spans.to_ns:
            low_ns, high_ns = sorted((previous.received_ns, sample.received_ns))
            if any(low_ns < at_ns <= high_ns for at_ns in point.redefinitions_ns):
                self.indexes.add(spans.index(sample.time_ns))
        return sample
