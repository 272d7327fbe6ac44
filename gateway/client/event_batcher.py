"""What a device reports by itself, as batches: what came together is one, while it has one cause."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import repeat
from typing import Final, TypeVar

from gateway.client.watches import Watches
from gateway.core import quality as q
from gateway.core.batch import Batch, Cause, Kind
from gateway.core.limit import Limit, judged
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality

T = TypeVar("T")

COMM_LOST: Final[Quality] = q.BAD | q.COMM_LOST


class EventBatcher:
    """Of one layout. `begin` with each cause, `add` what came, then `batches` has all of it, in order."""

    def __init__(
        self,
        layout: Layout,
        *,
        limits: Mapping[int, Limit] | None = None,
        deadbands: Sequence[float] = (),
        lasting: Collection[int] = (),
    ) -> None:
        """`deadbands`, by column: for `is_news`; without them every difference is news.

        `lasting`: columns that say what happened once, which stays true when the device is gone.
        """
        self.layout: Final = layout
        self.values_taken = 0
        self._limits: Final = dict(limits or {})
        self._deadbands: Final = tuple(deadbands) or (0.0,) * len(layout)
        self._mortal: Final = tuple([one for one in range(len(layout)) if one not in lasting])
        self._latest: Final[list[tuple[Value, Quality, int] | None]] = [None] * len(layout)  # and native bits
        self.watches: Final = Watches()
        self._cause: Cause | None = None
        self._rows: list[int] = []
        self._values: list[Value] = []
        self._quality: list[Quality] = []
        self._native: list[int] = []
        self._times: list[int | None] = []
        self._doubts: list[Quality] = []
        self._done: list[Batch] = []

    def begin(self, cause: Cause, *, received_ns: int, monotonic_ns: int) -> None:
        """What follows has this cause. What a device recorded says nothing of what it has now."""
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
    ) -> None:
        """Values of these columns of the layout, all as long. `times` are the device's, `doubts` theirs."""
        if self._cause is not Cause.HISTORY:
            latest = self._latest
            for column, one in zip(columns, zip(values, quality, native, strict=False), strict=False):
                latest[column] = one  # all columns are as long: having that checked would cost a fifth more
        self._rows += columns
        self._values += values
        self._quality += quality
        self._native += native
        self._times += times
        self._doubts += doubts

    def mark(self, columns: Iterable[int], quality: Quality) -> None:
        """These points are no better than that, with the cause begun last: nothing came of them, say.

        What is bad has no value, the others keep theirs. What is known to be as bad is not repeated.
        """
        found: dict[int, tuple[Value, Quality, int]] = {}
        for column in columns:
            last = self._latest[column]
            if quality & q.BAD:
                if last is None or last[:2] != (None, quality):
                    found[column] = None, quality, 0
            elif last is not None and last[0] is not None:
                found[column] = last[0], q.worst(last[1], quality), last[2]
        if found:
            count = len(found)
            self.values_taken -= count  # nothing was read
            self.add(
                [*found],
                values=[value for value, _, _ in found.values()],
                quality=[quality for _, quality, _ in found.values()],
                native=[native for _, _, native in found.values()],
                times=[None] * count,
                doubts=[q.GOOD] * count,
            )

    def is_known(self, column: int) -> bool:
        """Whether anything was added of a point since the device was lost."""
        return self._latest[column] is not None

    def is_news(self, column: int, value: Value, quality: Quality) -> bool:
        """Whether it differs from the last one by more than its deadband."""
        last = self._latest[column]
        if last is None or last[1] != quality:
            return True
        before, band = last[0], self._deadbands[column]
        if band and isinstance(value, int | float) and isinstance(before, int | float):
            return abs(value - before) > band
        return value != before

    def batches(self, *, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Everything added since the last call."""
        self._close(received_ns, monotonic_ns)
        done, self._done = self._done, []
        return done

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Nothing is known of any point any more: no old value is shown."""
        self._latest[:] = [None] * len(self._latest)
        self.watches.tell(tuple(self.watches), repeat(None), repeat(COMM_LOST))
        return Batch(
            layout=self.layout,
            values=(None,) * len(self._mortal),
            quality=COMM_LOST,
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            columns=None if len(self._mortal) == len(self.layout) else self._mortal,
            kind=Kind.EVENT,
        )

    def _close(self, received_ns: int, monotonic_ns: int) -> None:
        """What was added becomes a batch."""
        rows = self._rows
        if not rows:
            return
        if self._limits:
            self._judge()
        if self.watches and self._cause is not Cause.HISTORY:
            self.watches.tell(self._rows, self._values, self._quality)
        assert self._cause is not None  # `begin` came first
        self.values_taken += len(rows)
        self._done.append(
            Batch(
                layout=self.layout,
                values=tuple(self._values),
                received_ns=received_ns,
                monotonic_ns=monotonic_ns,
                quality=_one_or_all(self._quality),
                columns=tuple(rows),
                kind=Kind.EVENT,
                cause=self._cause,
                source_time_ns=_one_or_all(self._times),
                time_quality=_one_or_all(self._doubts),
                native=_one_or_all(self._native),
            )
        )
        self._rows, self._values, self._quality, self._native = [], [], [], []
        self._times, self._doubts = [], []

    def _judge(self) -> None:
        for row, column in enumerate(self._rows):
            limit = self._limits.get(column)
            if limit is not None:
                self._values[row], self._quality[row] = judged(self._values[row], self._quality[row], limit)


def each(one: int | Sequence[int], count: int) -> Sequence[int]:
    """A column where there may be one number for all."""
    return (one,) * count if isinstance(one, int) else one


def chosen(column: Sequence[T], rows: Sequence[int]) -> list[T]:
    """These rows of a column."""
    return [column[row] for row in rows]


def _one_or_all(column: Sequence[T]) -> T | tuple[T, ...]:
    first = column[0]
    return first if column.count(first) == len(column) else tuple(column)
