"""Calculates the arguments of windows, such as `power > 100`, for values that a driver reads from a history.

Older events that are new (`Batch.is_late`) reach the calculated tags, whose results then serve the windows.
These values do not, but a stateless expression over one tag can be evaluated for any past value of that tag.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, Quality, of_value
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.conversion.expressions import TagExpression


class Derived(NamedTuple):
    """A source of windows that is calculated from one column of a device."""

    input_column: int
    steps: tuple[TagExpression, ...]  # innermost first
    layout: Layout
    column: int

    def result(self, value: Value, quality: Quality) -> tuple[Value, Quality]:
        """Return the value and quality for a value of the input."""
        quality = element_quality(value, of_value(quality))
        for step in self.steps:
            value, quality = (None, quality) if quality & BAD else step.evaluate((value,), quality)
        return value, quality


def derived_batches(batch: Batch, sources: Sequence[Derived]) -> Iterator[Batch]:
    """Yield the batch of stored events for each calculated source, derived from a batch of its input."""
    columns = range(len(batch.values)) if batch.columns is None else batch.columns
    qualities, times = batch.quality_column(), batch.source_time_ns
    for source in sources:
        rows = [row for row, column in enumerate(columns) if column == source.input_column]
        if rows:
            values, quality = zip(
                *[source.result(batch.values[row], qualities[row]) for row in rows], strict=True
            )
            yield msgspec.structs.replace(
                batch,
                layout=source.layout,
                values=values,
                quality=quality,
                columns=(source.column,) * len(rows),
                source_time_ns=tuple([times[row] for row in rows]) if isinstance(times, tuple) else times,
            )
