"""Splits encoded metrics that are too large for one message."""

from __future__ import annotations

from collections.abc import Iterator

_MORE = 0x80


def parts(metrics: bytes, bytes_max: int) -> Iterator[bytes]:
    """Split metrics encoded by `MetricColumns` into chunks of at most `bytes_max` bytes, in order.

    A single metric above the limit becomes an oversized chunk of its own.
    """
    start = end = 0
    while end < len(metrics):
        stop = _metric_end(metrics, end)
        if stop - start > bytes_max and end > start:
            yield metrics[start:end]
            start = end
        end = stop
    if end > start:
        yield metrics[start:end]


def _metric_end(data: bytes, start: int) -> int:
    """Return the end offset of the metric at `start`: a one-byte tag, a varint length and the content."""
    at, length, shift = start + 1, 0, 0
    while data[at] & _MORE:
        length |= (data[at] & 0x7F) << shift
        shift += 7
        at += 1
    return at + 1 + (length | data[at] << shift)
