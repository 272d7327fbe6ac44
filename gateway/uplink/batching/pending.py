"""The rows of one batch that are neither stored nor set aside, and the search for those that are refused."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container, Iterable, Sequence
from typing import Final, Generic, Protocol, TypeAlias, TypeVar

from gateway.aio.environment import current_environment
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage
from gateway.uplink.batching.sink import BatchRejectedError, Row, RowRejection, Sink

T = TypeVar("T")

Origin: TypeAlias = DeliveryEntry | RejectedMessage
Item: TypeAlias = tuple[Row[T], Origin]

DOUBTS_IN_ORDER: Final = 4  # refused rows after which the search tries rows from anywhere in the batch
DOUBTS_MAX: Final = 12  # refused rows, with none stored, after which the receiver counts as misconfigured


class Outcomes(Protocol[T]):
    """The receiver of each row's final outcome."""

    def stored(self, items: Sequence[Item[T]]) -> None:
        """Record that the receiver has stored these rows."""
        ...

    def refused(self, row: Row[T], origin: Origin, reason: str) -> None:
        """Set a row aside."""
        ...


class PendingRows(Generic[T]):
    """One batch, as a queue of requests. It does no I/O, and keeps its progress during an outage.

    A refused request is replaced by its halves until single rows remain. If the receiver does not blame the
    data, such rows are only doubtful. They are sent again once it stores another one, because it may just
    have been repaired. `DeliveryEntry.waiting` counts an entry's rows.
    """

    def __init__(
        self,
        sink: Sink[T],
        outcomes: Outcomes[T],
        *,
        on_found: Callable[[Row[T], Origin], None] = lambda _row, _origin: None,
    ) -> None:
        """`on_found` is called for each row that a search sets aside."""
        self._on_found: Final = on_found
        self.values = 0  # values added since the batch was last empty
        self.size_bytes = 0
        self._sink: Final = sink
        self._outcomes: Final = outcomes
        self._requests: Final[deque[list[Item[T]]]] = deque()
        self._doubtful: Final[list[tuple[Item[T], str]]] = []
        self._has_stored = False
        self._random: Final = current_environment().random()  # samples rows

    def __bool__(self) -> bool:
        return bool(self._requests or self._doubtful)

    @property
    def count(self) -> int:
        """The number of rows, as the uplink's counters count them."""
        waiting = sum([row.count for request in self._requests for row, _ in request])
        return waiting + sum([row.count for (row, _), _ in self._doubtful])

    def add(self, rows: Sequence[Row[T]], origin: Origin, values: int) -> int:
        """Append the rows of a record with `values` values, and return their size in bytes."""
        if not (self._requests or self._doubtful):
            self.values = self.size_bytes = 0
            self._has_stored = False
        items: list[Item[T]] = []
        size_bytes = 0
        for row in rows:
            if row.refusal:
                self._outcomes.refused(row, origin, row.refusal)
            else:
                items.append((row, origin))
                size_bytes += row.size_bytes
        if items:
            if not self._requests:
                self._requests.append([])
            self._requests[-1] += items
            self.values += values
            self.size_bytes += size_bytes
        return size_bytes

    def next_request(self, size_bytes_max: int) -> list[Row[T]]:
        """Return the rows to send next: at least one, and otherwise at most `size_bytes_max` bytes.

        Return none if the batch is finished, or if the receiver seems to refuse everything: see `give_up`.
        """
        if not self._requests or len(self._doubtful) >= DOUBTS_MAX:
            return []
        request = self._requests[0]
        if self.size_bytes > size_bytes_max:
            size_bytes = 0
            for index, (row, _) in enumerate(request):
                size_bytes += row.size_bytes
                if index and size_bytes > size_bytes_max:
                    self._replace_first(request[:index], request[index:])
                    break
        return [row for row, _ in self._requests[0]]

    def on_response(self, refusals: Sequence[RowRejection[T]]) -> None:
        """Record that the receiver stored the last request, except for `refusals`."""
        request = self._requests[0]
        refused = [(refusal, *request[refusal.index]) for refusal in refusals]  # an index may be invalid
        self._requests.popleft()
        whole = {refusal.index for refusal in refusals if refusal.part is None}
        remaining: dict[int, int] = {}  # by index: the count of a row without its refused parts
        for refusal, row, origin in refused:
            if refusal.part is None or isinstance(origin, RejectedMessage):
                if remaining.get(refusal.index) != -1:
                    self._outcomes.refused(row, origin, refusal.reason)
                remaining[refusal.index] = -1
            elif refusal.index not in whole:
                origin.waiting += 1
                self._outcomes.refused(refusal.part, origin, refusal.reason)
                remaining[refusal.index] = max(
                    0, remaining.get(refusal.index, row.count) - refusal.part.count
                )
        for index, count in remaining.items():
            request[index][0].count = max(0, count)
        if remaining:
            request = [item for index, item in enumerate(request) if remaining.get(index) != -1]
        if request:
            self._outcomes.stored(request)
            self._has_stored = True
            self._requests.extendleft([item] for item, _ in reversed(self._doubtful))
            self._doubtful.clear()

    def on_refused(self, error: BatchRejectedError) -> None:
        """Record that the receiver refused the last request, and narrow the search."""
        request = self._requests[0]
        row, origin = request[0]
        if (
            len(request) == 1
            and isinstance(origin, DeliveryEntry)
            and len(parts := self._sink.split(row)) > 1
        ):
            origin.waiting += len(parts) - 1
            request = [(part, origin) for part in parts]
        if len(request) > 1:
            self._replace_first(request[: len(request) // 2], request[len(request) // 2 :])
            return
        self._requests.popleft()
        if error.is_certain or self._has_stored or isinstance(origin, RejectedMessage):
            self._outcomes.refused(row, origin, str(error))
            self._on_found(row, origin)
            return
        self._doubtful.append((request[0], str(error)))
        if len(self._doubtful) >= DOUBTS_IN_ORDER and self._requests:
            self._promote_random_row()

    def give_up(self) -> str:
        """Merge all rows into one request for a later attempt, and return why the last one was refused."""
        reason = self._doubtful[-1][1]
        self._requests.append(self.remove_all())
        return reason

    def origins(self) -> set[Origin]:
        """Return the origins of all rows."""
        waiting = {origin for request in self._requests for _, origin in request}
        return waiting | {origin for (_, origin), _ in self._doubtful}

    def remove_all(self) -> list[Item[T]]:
        """End the search for refused rows. Remove all rows, and return them in the journal's order."""
        items = [item for item, _ in self._doubtful] + self.remove_waiting()
        items.sort(key=lambda item: item[1].position)
        self._doubtful.clear()
        return items

    def remove_waiting(self) -> list[Item[T]]:
        """Remove and return the rows that have no outcome yet."""
        items = [item for request in self._requests for item in request]
        self._requests.clear()
        return items

    def next_origin(self) -> Origin | None:
        """Return the origin of the next row to send."""
        return self._requests[0][0][1] if self._requests else None

    def replace_rows(
        self, targets: Container[bytes], replace: Callable[[Row[T], Origin], list[Item[T]]]
    ) -> None:
        """Replace each waiting row of these targets, in order, with any number of rows."""
        requests = [
            [new for item in request for new in (replace(*item) if item[0].target in targets else (item,))]
            for request in self._requests
        ]
        self._requests.clear()
        self._requests.extend(filter(None, requests))

    def merge(self, others: Iterable[PendingRows[T]]) -> None:
        """Take the rows of other batches. If there are any, the search starts again."""
        if items := [item for other in others for item in other.remove_all()]:
            previous = None
            for row, origin in sorted(items + self.remove_all(), key=lambda item: item[1].position):
                is_first = origin is not previous
                self.add(
                    [row],
                    origin,
                    len(origin.batch.values) if is_first and isinstance(origin, DeliveryEntry) else 0,
                )
                previous = origin

    def promote_newest(self) -> None:
        """Send the last row next, by itself."""
        self._promote(-1, -1)

    def _replace_first(self, first: list[Item[T]], second: list[Item[T]]) -> None:
        self._requests[0] = second
        self._requests.appendleft(first)

    def _promote_random_row(self) -> None:
        """Send a random row next, so that a long run of bad rows does not hide the good ones after it."""
        (index,) = self._random.choices(range(len(self._requests)), [len(part) for part in self._requests])
        self._promote(index, self._random.randrange(len(self._requests[index])))

    def _promote(self, index: int, position: int) -> None:
        request = self._requests[index]
        item = request.pop(position)
        if not request:
            del self._requests[index]
        self._requests.appendleft([item])
