"""Buffers records of rules with `durability: spill` in memory, and writes them to disk if the uplink lags.

Records that the peer acknowledges in time are never written. The others are appended to a dedicated lane in
sequence order, regardless of their rule. A crash loses the unacknowledged records in memory.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias

from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.ports import Receipt

Position: TypeAlias = tuple[int, int]
"""(epoch, seq), compared as a tuple."""

# a record that waits longer than this for its acknowledgement goes to disk
SPILL_AFTER_NS: Final = 1_000_000_000
_SLOW_NS: Final = 250_000_000  # an uplink that keeps a device waiting this long lags
_LAG_NS: Final = 60_000_000_000  # how long it then counts as lagging
_RECORD_BYTES: Final = 600  # approximate memory per record
_VALUE_BYTES: Final = 40  # approximate memory per value in a record

HELD: Final = QueueLimit(
    noun="spool_held",
    unit="bytes",
    what="values that are only in memory, with `durability: spill` (`journal: spill_memory`)",
    beyond="all of them are written to disk",
    lost="spilled",
    lost_unit="records",
    holds=("Spool._held",),
)


class _SpooledRecord:
    """A buffered record, which also acts as its own receipt."""

    __slots__ = ("batch", "callbacks", "is_acknowledged", "position", "receipt", "since_ns", "size", "stream")

    def __init__(self, batch: Batch, stream: str, size: int, since_ns: int) -> None:
        self.batch: Batch | None = batch
        self.position = (batch.epoch, batch.seq)
        self.stream = stream
        self.size = size
        self.since_ns = since_ns
        self.is_acknowledged = False  # acknowledged by the peer
        self.receipt: Receipt | None = None  # set once the record has been passed to the journal
        self.callbacks: list[Callable[[], None]] = []

    def is_committed(self) -> bool:
        """Return whether the record has been acknowledged or is on disk."""
        return self.is_acknowledged or (self.receipt is not None and self.receipt.is_committed())

    def on_commit(self, callback: Callable[[], None]) -> None:
        """Call `callback` once the record has been acknowledged or is on disk."""
        if self.is_acknowledged:
            callback()
        elif self.receipt is not None:
            self.receipt.on_commit(callback)
        else:
            self.callbacks.append(callback)

    def acknowledge(self) -> None:
        """Mark the record as acknowledged by the peer, and run the callbacks."""
        self.is_acknowledged = True
        self.batch = None
        callbacks, self.callbacks = self.callbacks, []
        for callback in callbacks:
            callback()

    def written(self, receipt: Receipt) -> None:
        """Record that the journal is writing the record, and move the callbacks to its receipt."""
        self.receipt = receipt
        self.batch = None
        callbacks, self.callbacks = self.callbacks, []
        for callback in callbacks:
            receipt.on_commit(callback)


class Spool:
    """The in-memory buffer of unacknowledged records. Use it only from the event loop's thread."""

    def __init__(
        self,
        *,
        append: Callable[[Batch, str], Receipt],
        monotonic_ns: Callable[[], int],
        max_bytes: int,
    ) -> None:
        """Initialise the spool.

        `append(batch, stream)` writes to the lane, and is called in position order.
        """
        self.max_bytes = max_bytes
        self.bytes = 0
        self.spilled = 0  # records written to disk
        self.writes_avoided = 0  # records acknowledged before they had to be written
        self.last: Position = (0, 0)  # position of the newest record ever buffered
        self._append = append
        self._monotonic_ns = monotonic_ns
        self._held: deque[_SpooledRecord] = deque()
        self._by_position: dict[Position, _SpooledRecord] = {}
        self._receipt: Receipt | None = None  # receipt of the last record written
        self._lags_until_ns = 0

    def __len__(self) -> int:
        return len(self._by_position)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the memory usage and its limit."""
        return (HELD.at(self.bytes, self.max_bytes, self.spilled),)

    def hold(self, batch: Batch, stream: str) -> Receipt:
        """Buffer a numbered record. The returned receipt is committed once it is acknowledged or on disk."""
        size = _RECORD_BYTES + _VALUE_BYTES * len(batch.values)
        record = _SpooledRecord(batch, stream, size, self._monotonic_ns())
        self._held.append(record)
        self._by_position[record.position] = record
        self.bytes += size
        self.last = record.position
        if self.bytes > self.max_bytes:
            self.spill()
        return record

    def on_acknowledged(self, position: Position) -> None:
        """Release the record that the peer has acknowledged. Unknown positions are ignored."""
        record = self._by_position.pop(position, None)
        if record is None:
            return
        self.bytes -= record.size
        self.writes_avoided += 1
        if record.callbacks and (now_ns := self._monotonic_ns()) - record.since_ns > _SLOW_NS:
            self._lags_until_ns = now_ns + _LAG_NS
        record.acknowledge()
        while self._held and self._held[0].is_acknowledged:
            self._held.popleft()

    def low(self) -> Position:
        """Return the position up to which all records have been acknowledged or passed to the journal."""
        if not self._held:
            return self.last
        epoch, seq = self._held[0].position
        return epoch, seq - 1

    def spill(self) -> None:
        """Write all unacknowledged records to disk, in order."""
        while self._held:
            self._write_first()

    def spill_late(self) -> None:
        """Write the records whose acknowledgement is overdue to disk. Call it every second."""
        late_ns = self._monotonic_ns() - SPILL_AFTER_NS
        while self._held and self._held[0].since_ns <= late_ns:
            self._write_first()
            self._lags_until_ns = late_ns + _LAG_NS

    def spill_if_lagging(self) -> None:
        """Write all records while an uplink lags, so that it does not slow a device that waits for them."""
        if self._held and self._monotonic_ns() < self._lags_until_ns:
            self.spill()

    def flush(self, callback: Callable[[], None]) -> None:
        """Write out all buffered records, and call `callback` once they are on disk or acknowledged."""
        self.spill()
        if self._receipt is None:
            callback()
        else:
            self._receipt.on_commit(callback)

    def _write_first(self) -> None:
        record = self._held.popleft()
        batch = record.batch
        if record.is_acknowledged or batch is None:
            return
        del self._by_position[record.position]
        self.bytes -= record.size
        self.spilled += 1
        self._receipt = self._append(batch, record.stream)
        record.written(self._receipt)
