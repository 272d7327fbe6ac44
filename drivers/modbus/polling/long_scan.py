"""The state of a scan that is too slow to be one batch: its parts, and the named reads that overtake it."""

from __future__ import annotations

from typing import Final

from drivers.modbus.polling.scan import BlockRead
from gateway.core.batch import Batch, ScanPart
from gateway.pipeline.flow.reporting.batch_rows import slice_batch


class LongScan:
    """Records which responses of the current run have been published."""

    __slots__ = ("deferred", "held", "named", "published", "since_ns")

    def __init__(self) -> None:
        self.held: Final[list[BlockRead]] = []  # answered, but not published yet
        # the parts that wait for the scan's guards, each with its `since_ns`
        self.deferred: Final[list[tuple[int, list[int]]]] = []
        self.since_ns = 0  # monotonic time of the latest part's first response; 0 if the run has had none
        self.published: Final[list[int]] = []  # columns
        self.named: Final[dict[BlockRead, bool]] = {}  # blocks in a named read, and whether another follows

    def reset(self) -> None:
        """Forget the current run."""
        self.since_ns = 0
        self.held.clear()
        self.deferred.clear()
        self.published.clear()

    def defer_held(self) -> None:
        """Make a part of the held responses, which is published only when the run has finished."""
        if self.held:
            self.deferred.append((self.since_ns, [column for block in self.held for column in block.columns]))
            self.held.clear()

    def release_deferred(self, whole: Batch) -> list[Batch]:
        """Return the deferred parts with their values in a finished run, and record them as published."""
        batches = []
        for since_ns, rows in self.deferred:
            batches.append(batch := slice_batch(whole, columns=tuple(rows), rows=rows))
            batch.received_ns -= whole.monotonic_ns - since_ns
            batch.monotonic_ns, batch.part = since_ns, ScanPart.MORE
            self.published.extend(rows)
        return batches

    def last_part(self, whole: Batch) -> Batch:
        """Return the values of a finished run that no earlier part had."""
        rows = sorted(set(range(len(whole.values))).difference(self.published))
        if rows:
            last = slice_batch(whole, columns=tuple(rows), rows=rows)
        else:
            last = Batch(layout=whole.layout, values=(), columns=(), received_ns=whole.received_ns)
        last.part = ScanPart.LAST
        return last

    def begin_named(self, block: BlockRead) -> bool:
        """Request a named read. Return False if it must wait for one that is in progress."""
        is_busy = self.named[block] = block in self.named
        return not is_busy

    def end_named(self, block: BlockRead) -> bool:
        """End a named read, and return whether another was requested meanwhile."""
        return self.named.pop(block, False)
