"""Detects polled values that are no longer being read, so that receivers see them as stale, as the console
does.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.values.image import STALE_GRACE_NS, Image

_STALE: Final = q.UNCERTAIN | q.STALE


class Staleness:
    """The age limits of the polled layouts.

    They are checked periodically, so an arriving scan costs nothing extra.
    """

    def __init__(self, limits_ns: Mapping[Layout, int]) -> None:
        """Initialise with the age at which each layout becomes stale, which is at least `STALE_GRACE_NS`."""
        self._limits_ns: Final = limits_ns
        self._next_ns = 0

    def covers(self, layout: Layout) -> bool:
        """Return whether the values of a layout have an age limit."""
        return layout in self._limits_ns

    def due(self, image: Image, now_ns: int) -> Iterator[Batch]:
        """Yield the values that have become stale, once, with the time at which they were last read."""
        if now_ns < self._next_ns:
            return
        self._next_ns = now_ns + STALE_GRACE_NS
        for layout, limit_ns in self._limits_ns.items():
            snapshot = image.snapshot(layout)
            read_ns = snapshot.monotonic_ns
            times = {read_ns} if isinstance(read_ns, int) else set(read_ns)
            ends = [at_ns + limit_ns for at_ns in times if at_ns + limit_ns >= now_ns]
            self._next_ns = min([self._next_ns, *ends])
            if len(ends) < len(times):
                yield from _stale_values(snapshot, now_ns - limit_ns)


def _stale_values(snapshot: Snapshot, oldest_ns: int) -> list[Batch]:
    view, count = snapshot.view(), len(snapshot.layout)
    if isinstance(view.quality, int) and view.quality & (q.BAD | q.STALE):
        return []
    quality = view.quality if isinstance(view.quality, tuple) else (view.quality,) * count
    read_ns = view.monotonic_ns if isinstance(view.monotonic_ns, tuple) else (view.monotonic_ns,) * count
    columns = [at for at in range(count) if read_ns[at] < oldest_ns and not quality[at] & (q.BAD | q.STALE)]
    if not columns:
        return []
    stale = tuple([old if old & q.BAD else q.worst(old, _STALE) for old in quality])
    # No source time: a value was good from its device time until it was last read.
    if isinstance(view.monotonic_ns, int):
        received = view.received_ns
        full_batch = Batch(
            layout=view.layout,
            values=tuple(view.values),
            quality=stale[0] if stale.count(stale[0]) == count else stale,
            received_ns=received if isinstance(received, int) else max(received),
            read_ns=None if isinstance(received, int) else received,
            monotonic_ns=view.monotonic_ns,
            native=view.native,
            cause=BatchCause.INTEGRITY,
        )
        return [full_batch]
    batches = list(snapshot.current_batches(columns))
    for batch in batches:
        batch.kind, batch.source_time_ns = BatchKind.EVENT, None
        batch.quality = tuple([stale[column] for column in batch.columns or ()])
    return batches
