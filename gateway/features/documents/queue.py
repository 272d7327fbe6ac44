"""What waits for one destination, in the order it came in."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec

from gateway.core.ports import Receipt
from gateway.disk.record import Position
from gateway.features.documents.records import LANE, REFUSED, StoredDocument, from_record
from gateway.pipeline.journal.acknowledged import Acknowledged
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.reader import Reader, Record

TIME_EVERY_NS: Final = 60_000_000_000
TIMES_MAX: Final = 100_000  # two months of minutes


class Delivery(msgspec.Struct, frozen=True, kw_only=True):
    """A document on its way to one destination."""

    stored: StoredDocument
    after: Position  # of the one before it
    may_be_repeated: bool  # it may have arrived already: a crash or a lost link hid the acknowledgement


class DocumentQueue:
    """`read` is for one worker thread, everything else for the owner's.

    `read` gives the same document again until it is acknowledged or passed over.
    """

    def __init__(
        self, name: str, *, journal: Journal, cursor: Cursor, enlarge: Callable[[frozenset[str]], object]
    ) -> None:
        """`enlarge(streams)`: let the cursor have these. `DocumentStore` makes queues."""
        self.name = name
        self.is_configured = False
        self.max_bytes = 0  # of documents that wait, those in the spool included
        self.waiting = 0  # documents
        self.waiting_bytes = 0
        self.oversized_bytes = 0  # the part of `waiting_bytes` in documents above `max_bytes`
        self.delivered = 0  # since start
        self.refused = 0  # since start: those that there was no room for
        self.lost = cursor.dropped  # documents that were on disk and are damaged or gone
        self.held: str | None = None  # why nothing is handed out; None: it is
        self.on_ready: Callable[[], None] = lambda: None  # there may be something to `read` now
        self._journal = journal
        self._cursor = cursor
        self._enlarge = enlarge
        self._newest: Position = (0, 0)  # of its documents
        self._nothing_upto: Position = (0, 0)  # a read found nothing up to here
        self._found: list[Record] = []  # read and not acknowledged
        self._last = cursor.low  # of the last record in `_found`, ever
        self._passed_over: set[Position] = set()
        self._is_taken_back = False  # one of them: read from the beginning
        self._sent_before: set[Position] = set()  # of those that were taken back
        self._reader: Reader | None = None
        self._streams: frozenset[str] = frozenset()  # which the reader looks for
        self._handed: Position = (0, 0)
        self._times: deque[tuple[Position, int]] = deque()  # when documents came in

    @property
    def is_aside(self) -> bool:
        """Whether it has what a destination refused: only a person empties it."""
        return self.name.endswith(REFUSED)

    @property
    def is_read_ahead(self) -> bool:
        """Whether the next document is in memory: `read` does no I/O then, and any thread may call it."""
        return bool(self._found) and not self._is_taken_back

    @property
    def unconfirmed(self) -> int:
        """How many were sent, and wait for their confirmation."""
        return len(self._passed_over)

    @property
    def low(self) -> Position:
        """Everything up to here is delivered."""
        return self._cursor.low

    @property
    def oldest_ns(self) -> int | None:
        """When the document came in that waits for the longest, to the minute; None where none waits."""
        if not self.waiting:
            return None
        times = self._times
        while len(times) > 1 and times[1][0] <= self._cursor.low:
            times.popleft()
        return times[0][1] if times else None

    # What comes in.

    def expect(self, stream: str) -> None:
        """Before the first record of a stream that has this destination."""
        if stream not in self._cursor.streams:
            self._enlarge(self._cursor.streams | {stream})

    def count(self, position: Position, size_bytes: int, received_ns: int) -> None:
        """One more document waits."""
        if not self.waiting:
            self._times.clear()
            self.oversized_bytes = 0
        if size_bytes > self.max_bytes:
            self.oversized_bytes += size_bytes
        is_due = not self._times or received_ns - self._times[-1][1] >= TIME_EVERY_NS
        if is_due and len(self._times) < TIMES_MAX:
            self._times.append((position, received_ns))
        self.waiting += 1
        self.waiting_bytes += size_bytes
        self._newest = position

    def acknowledged(self) -> Acknowledged:
        """What need not be sent, as of now: for any thread."""
        return Acknowledged(self._cursor.low, self._cursor.ranges)

    def is_waiting(self, position: Position) -> bool:
        """Whether what stands there is still to be delivered."""
        return not self._cursor.is_acknowledged(position)

    # Delivery.

    def read(self, *, though_held: bool = False) -> Delivery | None:
        """The next document, None where there is none now. Blocking. Raises `StorageError`."""
        while self.held is None or though_held:
            if self._is_taken_back:  # what was sent before goes before what was not
                self._found = []
            if not self._found and not self._fill():
                return None
            record = self._found[0]
            try:
                stored = from_record(record)
            except ValueError:  # damage that the journal has reported
                self._found.pop(0)
                continue
            position = stored.position
            is_first_of_old = self._handed == (0, 0) and position[0] < self._journal.epoch
            is_sent_before = position == self._handed or position in self._sent_before
            self._handed = position
            may_be_repeated = is_first_of_old or is_sent_before
            return Delivery(stored=stored, after=record.after, may_be_repeated=may_be_repeated)
        return None

    def each_waiting(self) -> Iterator[Delivery]:
        """Everything that waits, oldest first, for a person who picks some; `read` goes on as before.

        Blocking, for any thread. Raises `StorageError`.
        """
        reader = self._journal.reader(self._cursor, self._cursor.low)
        try:
            while not reader.is_at_end:
                for record in reader.read(skip=self._cursor.ranges):
                    with contextlib.suppress(ValueError):  # as in `read`
                        yield Delivery(stored=from_record(record), after=record.after, may_be_repeated=False)
        finally:
            reader.close()

    def _fill(self) -> bool:
        while True:
            upto, streams = self._journal.committed(LANE), self._cursor.streams
            if self._is_taken_back:
                self._last, self._nothing_upto = self._cursor.low, (0, 0)
                self._is_taken_back = False
                self.close()
            passed_over = frozenset(self._passed_over)
            if self._reader is None or streams != self._streams:
                self.close()
                self._reader = self._journal.reader(self._cursor, max(self._last, self._cursor.low))
                self._streams = streams
            found = self._reader.read(skip=self._cursor.ranges)
            if self._cursor.streams != streams:
                continue  # records of a new stream may stand between those that were found
            if found:
                self._last = found[-1].position
                self._found = [one for one in found if one.position not in passed_over]
                if self._found:
                    return True
                continue
            if self._reader.is_at_end:
                self._nothing_upto = upto
                return False

    def pass_over(self, delivery: Delivery) -> None:
        """It is under way, or waits for its confirmation: `read` gives the next one."""
        self._passed_over.add(delivery.stored.position)
        self._take_out(delivery.stored.position)

    def take_back(self, deliveries: Iterable[Delivery]) -> None:
        """These were passed over, and have to be sent again: before all others."""
        positions = {one.stored.position for one in deliveries}
        self._passed_over -= positions
        self._sent_before |= positions
        self._is_taken_back = self._is_taken_back or bool(positions)

    def acknowledge(self, delivery: Delivery, *, has_arrived: bool = True) -> Receipt:
        """It has arrived, or is dealt with otherwise: never handed out again once the receipt is committed.

        Wait for that before the next one is sent: then a crash repeats one document at most.
        """
        position = delivery.stored.position
        self._cursor.acknowledge(delivery.after, position)
        if position in self._passed_over:
            self._passed_over.remove(position)  # once the cursor knows it: `read` may be looking just now
        else:
            self._take_out(position)
        self._sent_before.discard(position)
        self.waiting = max(0, self.waiting - 1)
        size_bytes = delivery.stored.document.size_bytes
        self.waiting_bytes = max(0, self.waiting_bytes - size_bytes)
        if size_bytes > self.max_bytes:
            self.oversized_bytes = max(0, self.oversized_bytes - size_bytes)
        self.delivered += has_arrived
        return self._journal.save_cursors(LANE)

    def _take_out(self, position: Position) -> None:
        if self._found and self._found[0].position == position:
            self._found.pop(0)
        else:  # picked by a person
            self._found = [record for record in self._found if record.position != position]

    def maintain(self) -> None:
        """A queue with nothing in it holds nothing back."""
        missing = self.waiting - len(self._passed_over)
        is_all_read = not self._found and not self._is_taken_back and self._newest <= self._nothing_upto
        if missing > 0 and is_all_read:
            self.lost += missing  # damaged, and reported with its place
            self.waiting -= missing
            self.waiting_bytes = self.waiting_bytes if self.waiting else 0
        if not self.waiting:
            self._cursor.pass_by(self._journal.end(LANE))

    def close(self) -> None:
        """Give the reader's file back."""
        if self._reader is not None:
            with contextlib.suppress(OSError):
                self._reader.close()
            self._reader = None
