"""Groups a device's unsolicited values into batches.

Values that arrive together with one cause form one batch.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import repeat
from operator import itemgetter
from typing import Final, TypeVar

from gateway.core import quality as q
from gateway.core.batch import ONLY_CHANGES, Batch, BatchCause, BatchKind, Recurrence, all_columns
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.values.limit import Limit, apply_limit
from gateway.kit.watches import Watches

T = TypeVar("T")

COMM_LOST: Final[Quality] = q.BAD | q.COMM_LOST
_RESPONSES: Final = (BatchCause.INTERROGATION, BatchCause.INTEGRITY)  # they report what the device has stored


class EventBatcher:
    """Builds event batches for one layout.

    Call `begin` for each cause, `add` the values, then call `batches`.
    """

    def __init__(
        self,
        layout: Layout,
        *,
        limits: Mapping[int, Limit] | None = None,
        deadbands: Sequence[float] = (),
        lasting: Collection[int] = (),
        occurrences: Collection[int] = (),
        starts_with_state: bool = False,
    ) -> None:
        """`deadbands` gives each column's deadband, which the hub applies to cyclic values.

        `lasting` lists columns that record past events, which stay valid when the device is lost.
        `occurrences` lists further columns that are no states, such as frozen totals. `starts_with_state`
        means that a tag's first value after connecting is its current one, whatever the cause.
        """
        self._occurrences: Final = frozenset([*lasting, *occurrences])
        self._starts_with_state: Final = starts_with_state
        self._awaited: Final = set(range(len(layout)) if starts_with_state else ())  # no first value yet
        self.layout: Final = layout
        self.values_taken = 0
        self._limits: Final = dict(limits or {})
        self._deadbands: Final = {column: band for column, band in enumerate(deadbands) if band} or None
        self._losable_columns: Final = tuple(
            [column for column in range(len(layout)) if column not in lasting]
        )
        # value, quality, native bits
        self._latest: Final[list[tuple[Value, Quality, int] | None]] = [None] * len(layout)
        self._newest_ns = 0  # an event before this time may be older than the current value of its tag
        self._unsure: Final[set[int]] = set()  # columns whose latest value may be such an event
        self.watches: Final = Watches()
        self._cause: BatchCause | None = None
        self._rows: list[int] = []
        self._values: list[Value] = []
        self._quality: list[Quality] = []
        self._native: list[int] = []
        self._times: list[int | None] = []
        self._time_qualities: list[Quality] = []
        self._flagged: dict[int, Value] = {}  # by row
        self._last_flagged: Final[dict[int, Value]] = {}  # by column
        self._only_changes: list[int] = []  # pending columns that the hub reports only if they differ
        self._done: list[Batch] = []

    def begin(self, cause: BatchCause, *, received_ns: int, monotonic_ns: int) -> None:
        """Set the cause of the values added next. Historical values do not update the latest values."""
        if cause is not self._cause:
            self._close(received_ns, monotonic_ns)
            self._cause = cause

    def add(
        self,
        columns: Sequence[int],
        *,
        values: Sequence[Value],
        quality: Sequence[Quality],
        native: Sequence[int],
        times: Sequence[int | None],
        doubts: Sequence[Quality],
        flagged: Sequence[Value] = (),
    ) -> None:
        """Add values for `columns`. All sequences have the same length.

        `times` are the device's timestamps, and `doubts` their time quality. `flagged`, unless empty,
        has what the device sent where `values` has None; see `Batch.last_values`.
        """
        if flagged:
            for row, (value, sent) in enumerate(zip(values, flagged, strict=True)):
                if value is None and sent is not None:
                    column, self._flagged[len(self._rows) + row] = columns[row], sent
                    if self._cause is not BatchCause.HISTORY:
                        self._last_flagged[column] = sent
                    if self._cause is BatchCause.CYCLIC and not self.has_changed(column, None, quality[row]):
                        self._only_changes.append(column)
        if self._cause is not BatchCause.HISTORY:
            latest = self._latest
            for column, sample in zip(columns, zip(values, quality, native, strict=False), strict=False):
                latest[column] = sample  # lengths are equal; a strict zip would be 20% slower
        self._rows += columns
        self._values += values
        self._quality += quality
        self._native += native
        self._times += times
        self._time_qualities += doubts

    def report_only_changes(self, columns: Iterable[int]) -> None:
        """Have the pending values of these columns update their tags, but be reported only if they differ."""
        self._only_changes += columns

    def mark(self, columns: Iterable[int], quality: Quality) -> None:
        """Degrade these tags to `quality` under the current cause, for example because no data arrived.

        A bad quality clears the value; other qualities keep it. An unchanged bad quality is not repeated.
        """
        updates: dict[int, tuple[Value, Quality, int]] = {}
        for column in columns:
            last = self._latest[column]
            if quality & q.BAD:
                if last is None or last[:2] != (None, quality):
                    updates[column] = None, quality, 0
            elif last is not None and last[0] is not None:
                updates[column] = last[0], q.worst(last[1], quality), last[2]
        if updates:
            count = len(updates)
            self.values_taken -= count  # these do not count as values read
            self.add(
                [*updates],
                values=[value for value, _, _ in updates.values()],
                quality=[quality for _, quality, _ in updates.values()],
                native=[native for _, _, native in updates.values()],
                times=[None] * count,
                doubts=[q.GOOD] * count,
            )

    @contextmanager
    def repeating(self, first_received_ns: int, *, received_ns: int, monotonic_ns: int) -> Iterator[None]:
        """Give the values that are added in this block a batch with the time of their first arrival."""
        self._close(received_ns, monotonic_ns)
        yield
        if self._rows:
            self._close(first_received_ns, monotonic_ns)
            self._done[-1].is_repeated, self._done[-1].recurrence = True, Recurrence.PAST

    def is_known(self, column: int) -> bool:
        """Return whether a value was added for the column since the device was last lost."""
        return self._latest[column] is not None

    def good_value(self, column: int) -> Value:
        """Return the latest value of a column if it was added as good and is not degraded, else None."""
        last = self._latest[column]
        return None if last is None or last[1] & q.LEVEL_MASK else last[0]

    def has_changed(self, column: int, value: Value, quality: Quality) -> bool:
        """Return whether the value or quality has changed, or the last event was out of order."""
        last = self._latest[column]
        return last is None or last[1] != quality or last[0] != value or column in self._unsure

    def changed_rows(
        self,
        columns: Sequence[int | None],
        values: Sequence[Value],
        quality: Sequence[Quality],
        flagged: Sequence[Value] = (),
    ) -> list[int]:
        """Return the rows that have a column and for which `has_changed` is true, without a call for each.

        A change in `flagged`, which is as for `add`, counts too. The hub reports it only to servers.
        """
        latest, unsure, sent = self._latest, self._unsure, self._last_flagged
        return [
            row
            for row, column in enumerate(columns)
            if column is not None
            and (
                (last := latest[column]) is None
                or last[0] != values[row]
                or last[1] != quality[row]
                or column in unsure
                or (flagged and values[row] is None and flagged[row] not in (None, sent.get(column)))
            )
        ]

    def batches(self, *, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Return the batches of all values added since the last call."""
        self._close(received_ns, monotonic_ns)
        done, self._done = self._done, []
        return done

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Clear the latest values and return a batch that marks all tags but the `lasting` ones as lost."""
        self._latest[:] = [None] * len(self._latest)
        if self._starts_with_state:
            self._awaited.update(range(len(self._latest)))
        self.watches.notify(tuple(self.watches), repeat(None), repeat(COMM_LOST))
        return Batch(
            layout=self.layout,
            values=(None,) * len(self._losable_columns),
            quality=COMM_LOST,
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            columns=None if len(self._losable_columns) == len(self.layout) else self._losable_columns,
            kind=BatchKind.EVENT,
        )

    def _close(self, received_ns: int, monotonic_ns: int) -> None:
        """Turn the pending values into a batch."""
        rows = self._rows
        if not rows:
            return
        if self._limits:
            self._apply_limits()
        if self.watches and self._cause is not BatchCause.HISTORY:
            self.watches.notify(self._rows, self._values, self._quality)
        assert self._cause is not None  # `begin` was called first
        self.values_taken += len(rows)
        if self._cause is not BatchCause.HISTORY:
            self._track_order(received_ns)
        columns = tuple(rows)
        if (
            self._cause is BatchCause.CYCLIC
            and len(rows) == len(self._latest)
            and columns == all_columns(len(rows))
        ):
            columns = all_columns(len(rows))  # the image stores such a batch without merging
        deadbands = self._deadbands if self._cause is BatchCause.CYCLIC else None
        if self._only_changes:
            deadbands = (deadbands or {}) | dict.fromkeys(self._only_changes, ONLY_CHANGES)
            self._only_changes = []
        self._done.append(
            Batch(
                layout=self.layout,
                values=tuple(self._values),
                received_ns=received_ns,
                monotonic_ns=monotonic_ns,
                quality=_collapse_if_uniform(self._quality),
                columns=columns,
                kind=BatchKind.EVENT,
                cause=self._cause,
                source_time_ns=_collapse_if_uniform(self._times),
                time_quality=_collapse_if_uniform(self._time_qualities),
                native=_collapse_if_uniform(self._native),
                deadbands=deadbands,
                last_values=self._flagged or None,
            )
        )
        if self._cause in _RESPONSES or (self._awaited and not self._awaited.isdisjoint(rows)):
            self._done[-1].recurrence = self._recurrence()
        self._rows, self._values, self._quality, self._native = [], [], [], []
        self._times, self._time_qualities, self._flagged = [], [], {}

    def _recurrence(self) -> Recurrence | tuple[Recurrence, ...]:
        """Return the `Batch.recurrence` of the pending values, and record the first ones."""
        if self._cause is BatchCause.HISTORY:
            return Recurrence.NEW
        is_response, awaited, marks = self._cause in _RESPONSES, self._awaited, []
        for column, quality in zip(self._rows, self._quality, strict=True):
            if is_response or column in awaited:
                marks.append(Recurrence.PAST if column in self._occurrences else Recurrence.STATE)
                if not quality & q.BAD:
                    awaited.discard(column)
            else:
                marks.append(Recurrence.NEW)
        return _collapse_if_uniform(marks)

    def _track_order(self, received_ns: int) -> None:
        """Record the tags whose pending events the gateway may store as history, not as current values."""
        times = [*filter(None, self._times)] if self._cause is BatchCause.EVENT else []
        if times and (times[0] < self._newest_ns or times != sorted(times)):
            self._unsure.update(self._rows)
        elif self._unsure:
            self._unsure.difference_update(self._rows)
        self._newest_ns = max(self._newest_ns, max(times) if times else received_ns - NS_PER_S)

    def _apply_limits(self) -> None:
        for row, column in enumerate(self._rows):
            limit = self._limits.get(column)
            if limit is not None:
                self._values[row], self._quality[row] = apply_limit(
                    self._values[row], self._quality[row], limit
                )


def each(number: int | Sequence[int], count: int) -> Sequence[int]:
    """Expand a single number to a column of `count` items. Return a sequence unchanged."""
    return (number,) * count if isinstance(number, int) else number


def select_rows(column: Sequence[T], rows: Sequence[int]) -> list[T]:
    """Return the items of `column` at the indexes in `rows`."""
    return list(itemgetter(*rows)(column)) if len(rows) > 1 else [column[row] for row in rows]


def _collapse_if_uniform(column: Sequence[T]) -> T | tuple[T, ...]:
    first = column[0]
    return first if column.count(first) == len(column) else tuple(column)
