"""Places the values of one input in the spans that are open for late values.

The hub decides which value is current. This module only decides from when a value holds.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from gateway.core.batch import Batch
from gateway.core.point import Value
from gateway.core.quality import (
    BAD,
    NOT_YET_READ,
    SUBSTITUTED,
    UNCERTAIN,
    Quality,
    of_value,
)
from gateway.core.samples import Sample
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.journal.span_summary import is_outage
from gateway.pipeline.windows.open_span import ReadingValues, Span
from gateway.pipeline.windows.running import InnerSpans
from gateway.pipeline.windows.saved import (
    NEVER_NS,
)


class LateInput:
    """The input of one tag with `late`. Its methods get the spans, oldest first, and the tag's column."""

    def __init__(self) -> None:
        self.shown: Sample | None = None  # the current value, or the newest inner span
        self.filler: Sample | None = None  # the newest older event since the input has had no value
        self.before_outage_ns = 0  # time of the last value before the latest outage
        self.counted_ns = -1  # values up to this time are part of an earlier state, or of an earlier input
        self.first_ns: int | None = (
            None  # of the first value, until the history is queried for the time before
        )

    @property
    def quality(self) -> Quality:
        """The quality of the current value."""
        return BAD | NOT_YET_READ if self.shown is None else of_value(self.shown.quality)

    @property
    def newest_ns(self) -> int:
        """The start of the last inner span that has been counted, or -1."""
        return self.counted_ns if self.shown is None else self.shown.time_ns

    def add_inner_span(self, spans: Sequence[Span], column: int, sample: Sample, proven: Value) -> None:
        """Add or correct the result of an inner span."""
        if sample.time_ns >= self.newest_ns:
            self.shown = sample
        # Setting or releasing an override is an event without the time of a span.
        quality = sample.quality if sample.is_device_time else UNCERTAIN | SUBSTITUTED
        for span in spans:
            values = span.tags[column].values
            if isinstance(values, InnerSpans) and span.start_ns <= sample.time_ns < span.end_ns:
                values.add(sample.time_ns, sample.value, quality)
                values.mark_estimate(sample.time_ns, proven)

    def add_current(self, spans: Sequence[Span], column: int, sample: Sample) -> None:
        """Add a value that became current. It takes effect no earlier than the value that it replaced."""
        shown, held, self.filler = self.shown, self.filler or self.shown, None
        if shown is not None and is_outage(sample.quality):
            if not is_outage(shown.quality):
                self.before_outage_ns = shown.time_ns
            elif held is shown:  # it is still the same outage
                self.shown = replace(shown, quality=sample.quality)
                return
        if held is not None and is_outage(sample.quality) and sample.time_ns <= held.time_ns:
            sample = replace(sample, time_ns=sample.received_ns)  # a stale value keeps its timestamp
        if held is not None and sample.time_ns < held.time_ns:
            # The replaced value keeps a nanosecond, so that an outage still marks its span.
            at_ns = held.time_ns + 1
            sample = replace(sample, time_ns=at_ns, received_ns=max(at_ns, sample.received_ns))
        if sample.time_ns > self.counted_ns:
            self.shown = sample
            self._place(spans, column, sample, held)

    def add_older(self, spans: Sequence[Span], column: int, sample: Sample) -> None:
        """Add an event that did not become current. It has a duration only within an outage."""
        held = self.filler or self.shown
        if held is not None and sample.time_ns < held.time_ns:
            self._place(spans, column, sample, held)
        elif self.shown is None or is_outage(self.shown.quality):
            self.filler = sample
            self._place(spans, column, sample, held)
        else:
            for span in spans:
                if isinstance(values := span.tags[column].values, ReadingValues):
                    values.count(sample)

    def end_filler(self, spans: Sequence[Span], column: int) -> None:
        """Let an outage that goes on continue from the arrival of its last older event."""
        if self.filler is not None and self.shown is not None:
            at_ns = self.filler.received_ns
            self.add_current(spans, column, replace(self.shown, time_ns=at_ns, received_ns=at_ns))

    def _place(self, spans: Sequence[Span], column: int, sample: Sample, held: Sample | None) -> None:
        """Add a sample to the spans that it affects. `held` is the newest one before it."""
        reaches_ns = sample.time_ns if held is None else min(held.time_ns, sample.time_ns)
        if held is None or self.first_ns is not None:
            self.first_ns = min(sample.time_ns, self.first_ns or NEVER_NS)
        for span in reversed(spans):
            if span.end_ns <= reaches_ns:
                break  # this span and earlier ones are unaffected
            if isinstance(values := span.tags[column].values, ReadingValues):
                span.tags[column].check_gap(sample.time_ns)
                values.add_sample(sample)

    def restart_at(self, wall_ns: int) -> None:
        """Forget the times of the past, because the clock was set to `wall_ns`."""
        self.filler, self.before_outage_ns = None, 0
        if self.shown is not None:
            self.shown = replace(self.shown, time_ns=wall_ns, received_ns=wall_ns)


def sample_of(batch: Batch, row: int, column: int) -> Sample:
    """Return one row of a batch."""
    time_ns: int | None = item_at(batch.source_time_ns, row)
    # a future timestamp means that the device's clock is wrong
    is_device_time = time_ns is not None and time_ns <= batch.received_ns
    return Sample(
        key=(1, 0, row),
        point=batch.layout.points[column],
        time_ns=time_ns if time_ns is not None and is_device_time else batch.received_ns,
        is_device_time=is_device_time,
        received_ns=batch.received_ns,
        monotonic_ns=0,
        value=batch.values[row],
        quality=item_at(batch.quality, row),
        time_quality=0,
        is_stored=is_device_time,
        is_repeated=batch.is_repeated,
    )
