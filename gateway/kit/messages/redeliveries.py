"""Marks the values of messages that their sender may have delivered before."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.core.batch import Batch, Recurrence
from gateway.core.quality import as_possible_repeat


def mark_possible_repeats(batches: Iterable[Batch]) -> None:
    """Mark a message that may have been taken before. A value with a device time has that as its identity."""
    for batch in batches:
        batch.is_redelivered = True
        batch.quality = tuple(
            [
                quality if time_ns is not None else as_possible_repeat(quality)
                for _, _, quality, time_ns in batch.rows()
            ]
        )


class Redeliveries:
    """One series of repeated messages: a request, or what a broker repeats on one connection.

    Equal readings within a series are different events, so only the first of them is marked.
    """

    def __init__(self) -> None:
        self._seen: Final[set[int]] = set()  # a collision of these hashes only keeps a repeat

    def mark(self, batches: Iterable[Batch]) -> None:
        """Mark the batches that have a device time. Without one, a repeat cannot be recognised."""
        for batch in batches:
            if batch.source_time_ns is not None:
                key = hash((batch.layout, batch.columns, batch.source_time_ns, repr(batch.values)))
                if key not in self._seen:
                    self._seen.add(key)
                    batch.recurrence = Recurrence.PAST

    def clear(self) -> None:
        """Start a new series."""
        self._seen.clear()
