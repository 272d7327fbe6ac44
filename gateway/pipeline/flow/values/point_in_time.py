"""A consistent view of values, for servers that take a while to send a response."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeAlias

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.snapshot import Snapshot, View

SnapshotGetter: TypeAlias = Callable[[Layout], Snapshot]
_STALE: Final = q.UNCERTAIN | q.STALE


class PointInTimeView:
    """The values of some layouts at one moment, whatever changes afterwards.

    A bad point has its last value, if there is one, so the caller must always send the quality.
    """

    def __init__(
        self,
        get_snapshot: SnapshotGetter,
        layouts: Iterable[Layout],
        *,
        now_ns: int,
        stale_ns: Mapping[Layout, int],
    ) -> None:
        """Capture the current values.

        `stale_ns` is the maximum age for each layout; 0 or absent means no limit. `now_ns` is monotonic time.
        """
        self._views: Final = {layout: _view_with_last_values(get_snapshot(layout)) for layout in layouts}
        self._now_ns: Final = now_ns
        self._stale_ns: Final = stale_ns

    def mark_stale(self, places: Iterable[tuple[Layout, int]]) -> None:
        """Mark the points in these columns as stale, whatever their age."""
        for layout, column in places:
            view = self._views[layout]
            quality = list(
                view.quality if isinstance(view.quality, tuple) else (view.quality,) * len(view.values)
            )
            quality[column] = q.worst(quality[column], _STALE)
            self._views[layout] = msgspec.structs.replace(view, quality=tuple(quality))

    def read_point(self, layout: Layout, column: int) -> tuple[Value, Quality, int | None]:
        """Return the value, quality and native flags of a point."""
        view = self._views[layout]
        quality = view.quality[column] if isinstance(view.quality, tuple) else view.quality
        native = view.native[column] if isinstance(view.native, tuple) else view.native
        limit_ns = self._stale_ns.get(layout, 0)
        if limit_ns and self._now_ns - _read_ns(view, column) > limit_ns:
            quality = q.worst(quality, _STALE)
        return view.values[column], quality, native

    def as_batch(self, layout: Layout) -> Batch:
        """Return all values of a layout as one batch, with the same qualities that `read_point` returns."""
        view = self._views[layout]
        quality, limit_ns = view.quality, self._stale_ns.get(layout, 0)
        if limit_ns:
            oldest_ns = self._now_ns - limit_ns
            read_ns = view.monotonic_ns
            if isinstance(read_ns, int) and isinstance(quality, int):
                quality = quality if read_ns >= oldest_ns else q.worst(quality, _STALE)
            else:
                column = quality if isinstance(quality, tuple) else (quality,) * len(view.values)
                ages = read_ns if isinstance(read_ns, tuple) else (read_ns,) * len(view.values)
                quality = tuple(
                    [
                        point_quality if at_ns >= oldest_ns else q.worst(point_quality, _STALE)
                        for point_quality, at_ns in zip(column, ages, strict=True)
                    ]
                )
        values = tuple(view.values)
        return Batch(layout=layout, values=values, received_ns=0, quality=quality, native=view.native)


def _view_with_last_values(snapshot: Snapshot) -> View:
    view = snapshot.view()
    if not snapshot.last_values or not view.quality:
        return view
    values = list(view.values)
    for column, value in snapshot.last_values.items():
        if values[column] is None:
            values[column] = value
    return msgspec.structs.replace(view, values=values)


def _read_ns(view: View, column: int) -> int:
    return view.monotonic_ns if isinstance(view.monotonic_ns, int) else view.monotonic_ns[column]
