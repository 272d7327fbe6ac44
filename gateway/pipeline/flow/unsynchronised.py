"""Times of clocks that follow no reference, ours or a device's: said from the first moment on."""

from __future__ import annotations

from typing import Final

from gateway.core.batch import Batch
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN, worst

_DOUBT: Final = UNCERTAIN | CLOCK_NOT_SYNCHRONISED


def mark(batch: Batch) -> None:
    """Doubt the time of every value whose time is ours. A device's own time is the device's business."""
    source, quality = batch.source_time_ns, batch.time_quality
    if source is None:
        if not quality:
            batch.time_quality = _DOUBT
        elif isinstance(quality, tuple):
            batch.time_quality = tuple([worst(one, _DOUBT) for one in quality])
        else:
            batch.time_quality = worst(quality, _DOUBT)
    elif isinstance(source, tuple) and None in source:
        column = quality if isinstance(quality, tuple) else (quality,) * len(source)
        pairs = zip(column, source, strict=True)
        batch.time_quality = tuple([worst(one, _DOUBT) if time is None else one for one, time in pairs])


def show(batch: Batch) -> None:
    """Put a device's doubt about its own clock into the quality of its values, which everybody reads."""
    source, doubts = batch.source_time_ns, batch.time_quality
    if source is None or not doubts or (isinstance(doubts, int) and doubts & SPAN_START):
        return  # beginnings of spans are by our clock
    if isinstance(source, int) and isinstance(doubts, int) and isinstance(batch.quality, int):
        if doubts & CLOCK_NOT_SYNCHRONISED:
            batch.quality = worst(batch.quality, _DOUBT)
        return
    count = len(batch.values)
    batch.quality = tuple(
        [
            worst(quality, _DOUBT) if time is not None and doubt & CLOCK_NOT_SYNCHRONISED else quality
            for quality, time, doubt in zip(
                batch.quality_column(),
                source if isinstance(source, tuple) else (source,) * count,
                doubts if isinstance(doubts, tuple) else (doubts,) * count,
                strict=True,
            )
        ]
    )
