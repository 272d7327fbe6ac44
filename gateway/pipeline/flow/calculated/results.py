"""Builds the batches of calculated results."""

from __future__ import annotations

from typing import Final

from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Value
from gateway.core.quality import is_awaited
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.slots import Slots
from gateway.pipeline.flow.reporting.batch_rows import picker


class ResultBlock:
    """One layout of calculated tags."""

    __slots__ = ("_columns", "_latest", "_pick", "_slots", "has_published", "layout", "order", "places")

    def __init__(self, layout: Layout, slots: Slots, order: int) -> None:
        self.layout: Final = layout
        self.order: Final = order
        self.places: Final = tuple([slots.of[point.name] for point in layout.points])
        self.has_published = False  # whether any result other than "not yet read" has been published
        self._slots: Final = slots
        self._columns: Final = {slot: column for column, slot in enumerate(self.places)}
        self._pick: Final = picker(self.places)
        self._latest: tuple[Value, ...] | None = None  # all values, unless one has changed since

    def forget_values(self) -> None:
        """Record that a value has changed, although it needs no report."""
        self._latest = None

    def batch(self, instant: Instant) -> Batch | None:
        """Return all results for a scan, and the unreported ones for an event."""
        slots, places, pick, columns = self._slots, self.places, self._pick, None
        changed = self._columns.keys() & slots.unreported
        if changed:
            slots.unreported.difference_update(changed)
            self._latest = None
        if instant.kind is BatchKind.EVENT:
            if not changed:
                return None
            columns = tuple(sorted(map(self._columns.__getitem__, changed)))
            pick = picker(places := tuple([places[column] for column in columns]))
        if slots.hidden or slots.bounds:
            values, quality = zip(*map(slots.shown, places), strict=True)
        elif columns is None:  # the same object, so that the next comparison is one of identity
            values = self._latest = self._latest or pick(slots.values)
            quality = pick(slots.qualities)
        else:
            values, quality = pick(slots.values), pick(slots.qualities)
        if not self.has_published:
            if all(map(is_awaited, quality)):
                return None
            self.has_published = True
        times = pick(slots.source_ns) if slots.has_times else ()
        return Batch(
            layout=self.layout,
            values=values,
            received_ns=instant.received_ns,
            monotonic_ns=instant.monotonic_ns,
            quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
            columns=columns,
            kind=instant.kind,
            cause=instant.cause,
            source_time_ns=times if any(times) else None,
            time_quality=pick(slots.time_quality) if slots.has_times else 0,
            is_retained=instant.is_retained,
            is_redelivered=instant.is_redelivered,
        )
