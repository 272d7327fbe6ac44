"""Marks the values that stop updating while reading is paused, and restores them afterwards.

Polled values become stale by their age (see `staleness`). The others have no age limit, and their drivers
can report nothing while the journal is blocked. Each value is marked once, so the records are bounded.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.point import Layout
from gateway.core.quality import Quality
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import STALE_GRACE_NS

CATCH_UP_NS: Final = 10_000_000_000  # time for drivers to pass on their backlog, or to report a lost device
SILENT_NS: Final = 30_000_000_000  # the same for a device that has delivered nothing since the pause
_UNREAD: Final = q.BAD | q.NOT_YET_READ
_EXEMPT: Final = q.BAD | q.STALE | q.SUBSTITUTED


def as_stale(quality: Quality) -> Quality:
    """Return the quality of a frozen value."""
    return q.worst(quality, q.UNCERTAIN | q.STALE)


class QualityChange(NamedTuple):
    """New qualities for some of a layout's current values, by column."""

    snapshot: Snapshot
    qualities: Mapping[int, Quality]

    def for_image(self) -> list[Batch]:
        """Return the values with their original times, by which a device's backlog is put in order."""
        batches, native = list(self.snapshot.current_batches(self.qualities)), self.snapshot.native
        for batch in batches:
            assert batch.columns is not None
            batch.kind = BatchKind.EVENT
            batch.quality = tuple([self.qualities[column] for column in batch.columns])
            batch.native = tuple([item_at(native, column) for column in batch.columns])
        return batches

    def for_receivers(self, wall_ns: int, monotonic_ns: int) -> Batch:
        """Return the values with the time of the change. They are states, not new events of the device."""
        values, native = self.snapshot.values, self.snapshot.native
        return Batch(
            layout=self.snapshot.layout,
            columns=tuple(self.qualities),
            values=tuple([values[column] for column in self.qualities]),
            quality=tuple(self.qualities.values()),
            native=tuple([native[at] for at in self.qualities]) if isinstance(native, tuple) else native,
            kind=BatchKind.EVENT,
            cause=BatchCause.INTEGRITY,
            received_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            is_repeated=True,
        )


class FrozenValues:
    """The state of a pause in reading. Times are monotonic unless stated otherwise."""

    def __init__(self) -> None:
        self.paused_ns: int | None = None  # start of the current pause; the hub clears it
        self.is_active = False  # from the first marks of a pause until the values are restored
        self._resumed_ns: int | None = None
        self._restore_ns = 0  # when to try next, once reading has resumed
        self._marked_at: tuple[int, int] | None = None  # wall-clock and monotonic time of the latest marks
        self._originals: dict[Layout, dict[int, tuple[Quality, int]]] = {}  # quality and time of arrival
        self._checked: dict[Layout, int] = {}  # `Snapshot.change` when the layout was last examined
        self._announced: set[Layout] = set()  # those whose `unreported` points were reported in this pause
        self.held: set[Layout] = set()  # marked by `mark_held`, but not yet reported to receivers

    def original_quality(self, layout: Layout, column: int) -> Quality | None:
        """Return the quality that a value had before it was marked, or None if it was not marked."""
        original = self._originals.get(layout, {}).get(column)
        return None if original is None else original[0]

    def mark(self, snapshots: Iterable[Snapshot], wall_ns: int, now_ns: int) -> Iterator[QualityChange]:
        """Yield the values that have become stale. Call it periodically while reading is paused."""
        if self.paused_ns is None:
            self.paused_ns = now_ns
        if now_ns - self.paused_ns < STALE_GRACE_NS:
            return
        self._resumed_ns = None
        if not self.is_active:
            self.is_active, self._marked_at = True, (wall_ns, now_ns)
        for snapshot in snapshots:
            layout = snapshot.layout
            if self._checked.get(layout) == snapshot.change:
                continue
            self._checked[layout] = snapshot.change
            view = snapshot.view()
            originals = {
                column: (quality, item_at(view.monotonic_ns, column))
                for column in range(len(layout))
                if not (quality := item_at(view.quality, column)) & _EXEMPT
            }
            if originals:
                self._marked_at = wall_ns, now_ns
                self._originals.setdefault(layout, {}).update(originals)
                yield QualityChange(snapshot, {at: as_stale(old) for at, (old, _) in originals.items()})

    def mark_held(self, snapshot: Snapshot, batch: Batch, now_ns: int) -> list[Batch]:
        """Return the updates of the image for a batch that waited in its driver during the pause.

        Its values were good when they arrived, but the device may have replaced them since.
        """
        if self._marked_at is None or batch.monotonic_ns >= max(self._marked_at[1], now_ns - STALE_GRACE_NS):
            return []
        view, qualities = snapshot.view(), {}
        for column in columns_of(batch):
            if not (quality := item_at(view.quality, column)) & _EXEMPT:
                arrived_ns = item_at(view.monotonic_ns, column)
                self._originals.setdefault(batch.layout, {})[column] = quality, arrived_ns
                qualities[column] = as_stale(quality)
                self.held.add(batch.layout)
        return QualityChange(snapshot, qualities).for_image() if qualities else []

    def announce_held(self, snapshots: Iterable[Snapshot], wall_ns: int) -> Iterator[QualityChange]:
        """Yield the marks of `mark_held` that no newer value has replaced, once."""
        held, self.held = self.held, set()
        for snapshot in snapshots:
            if snapshot.layout in held:
                qualities = snapshot.view().quality
                current = {at: item_at(qualities, at) for at in self._originals.get(snapshot.layout, ())}
                if stale := {at: quality for at, quality in current.items() if quality & q.STALE}:
                    if self._marked_at is not None:  # `restore` must repeat a backlog from before this mark
                        self._marked_at = max(self._marked_at[0], wall_ns), self._marked_at[1]
                    yield QualityChange(snapshot, stale)

    def unreported(
        self, snapshots: Iterable[Snapshot], deferred: Callable[[Layout], Container[int]], now_ns: int
    ) -> Iterator[QualityChange]:
        """Yield the points that `mark` omits but receivers may show as good, once. Call it after `mark`.

        The pause keeps them from their first reading, or the report of their quality is still `deferred`.
        """
        if self.paused_ns is None or now_ns - self.paused_ns < STALE_GRACE_NS:
            return
        for snapshot in snapshots:
            if snapshot.layout not in self._announced:
                self._announced.add(snapshot.layout)
                layout, column_quality = snapshot.layout, snapshot.view().quality
                waiting, marked = deferred(layout), self._originals.get(layout, ())
                qualities = {
                    at: quality
                    for at in range(len(layout))
                    if (quality := item_at(column_quality, at)) == _UNREAD
                    or (quality & _EXEMPT and at in waiting and at not in marked)
                }
                if qualities:
                    yield QualityChange(snapshot, qualities)

    def restore(
        self, snapshots: Iterable[Snapshot], now_ns: int, offline_reason: Callable[[str], str]
    ) -> Iterator[QualityChange]:
        """Yield the values that their devices have not replaced. Call it periodically while reading.

        A value from the backlog that is dated before the mark is repeated too. Otherwise the mark would
        remain the newest record in every store that sorts by time. The values of a device that is
        offline stay marked until it is back.
        """
        self._announced.clear()
        if self._marked_at is None and not self._originals:
            return
        if self._resumed_ns is None:
            self._resumed_ns, self._restore_ns = now_ns, now_ns + CATCH_UP_NS
        if now_ns < self._restore_ns:
            return
        marked_wall_ns, marked_ns = self._marked_at or (0, now_ns + 1)
        kept: dict[Layout, dict[int, tuple[Quality, int]]] = {}
        for snapshot in snapshots:
            if self._marked_at is None and snapshot.layout not in self._originals:
                continue  # an earlier pass has restored it
            view, originals = snapshot.view(), self._originals.get(snapshot.layout, {})
            newest_ns = max((item_at(view.monotonic_ns, at) for at in range(len(view.layout))), default=0)
            is_silent = newest_ns < self._resumed_ns and now_ns - self._resumed_ns < SILENT_NS
            is_doubtful = originals and (is_silent or offline_reason(snapshot.layout.device))
            qualities = {}
            for column in range(len(view.layout)):
                quality, arrived_ns = item_at(view.quality, column), item_at(view.monotonic_ns, column)
                source_ns, original = item_at(view.source_ns, column), originals.get(column)
                if original is not None and (as_stale(original[0]), original[1]) == (quality, arrived_ns):
                    if is_doubtful:
                        kept.setdefault(snapshot.layout, {})[column] = original
                    else:
                        qualities[column] = original[0]
                elif arrived_ns >= marked_ns and source_ns is not None and source_ns < marked_wall_ns:
                    qualities[column] = quality
            if qualities:
                yield QualityChange(snapshot, qualities)
        self.is_active, self._marked_at, self._originals, self._checked = False, None, kept, {}
        self._restore_ns = now_ns + CATCH_UP_NS
