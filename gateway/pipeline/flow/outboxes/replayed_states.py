"""The states in which a backlog from before a start or a reload leaves a control centre.

The journal has no row for "not yet read", so a point would stay good until its device reports it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.clock import Clock
from gateway.core.point import Layout, Value
from gateway.core.snapshot import reading_of

if TYPE_CHECKING:
    from gateway.pipeline.flow.hub import Hub

PATIENCE_S: Final = 3  # most devices have been read by then, which spares the centre two events


class ReplayedStates:
    """Makes a bad event for each point that a backlog has left valid, although it has not been read yet."""

    def __init__(self, hub: Hub, clock: Clock, wake: Callable[[], None]) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._wake: Final = wake
        self._valid: Final[dict[str, dict[str, Value]]] = {}  # by device and tag
        self._waited_s = 0

    def record(self, batch: Batch) -> None:
        """Record a batch of the backlog."""
        points, self._waited_s = batch.layout.points, 0
        for column, value, quality in zip(
            columns_of(batch), batch.values, batch.quality_column(), strict=True
        ):
            point = points[column]
            values = self._valid.setdefault(point.device, {})
            if q.is_bad(quality):
                values.pop(point.tag, None)
            else:
                values[point.tag] = value

    def each_second(self) -> None:
        """Wake the server once the devices have had their time."""
        if self._valid:
            self._waited_s += 1
            if self._waited_s == PATIENCE_S:
                self._wake()

    @property
    def is_due(self) -> bool:
        """Whether `take_correction` may return events."""
        return self._waited_s >= PATIENCE_S and bool(self._valid)

    def take_correction(self) -> Batch | None:
        """Return the next events that are due. They are true now, so send them before any newer record."""
        while self.is_due:
            device, values = self._valid.popitem()
            if unread := self._unread(device, values):
                layout, last_values = unread.popitem()
                if rest := {
                    other.points[at].tag: value for other in unread for at, value in unread[other].items()
                }:
                    self._valid[device] = rest
                return self._bad_events(layout, last_values)
        return None

    def _unread(self, device: str, values: Mapping[str, Value]) -> dict[Layout, dict[int, Value]]:
        """Return those of a device's values whose points have not been read yet, by layout and column."""
        image = self._hub.image
        unread: dict[Layout, dict[int, Value]] = {}
        for tag, value in values.items():
            place = image.place(device, tag)
            if place is not None and place[0] not in self._hub.supplied:
                layout, column = place
                if reading_of(image.snapshot(layout), column).quality & q.NOT_YET_READ:
                    unread.setdefault(layout, {})[column] = value
        return unread

    def _bad_events(self, layout: Layout, last_values: Mapping[int, Value]) -> Batch:
        batch = Batch(
            layout=layout,
            columns=tuple(last_values),
            values=(None,) * len(last_values),
            last_values=dict(enumerate(last_values.values())),
            quality=q.BAD | q.NOT_YET_READ,
            kind=BatchKind.EVENT,
            cause=BatchCause.EVENT,
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
        )
        self._hub.mark_time(batch)
        return batch
