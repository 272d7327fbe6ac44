"""The stage that holds back the intermediate state of a moving switch.

The state is dropped if an end position follows in time. Otherwise it is reported with its own time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

from gateway.core import quality as q
from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.core.values.point_kind import DOUBLE_INTERMEDIATE, DOUBLE_OFF, DOUBLE_ON
from gateway.pipeline.flow.reporting.batch_rows import item_at, select_rows
from gateway.pipeline.flow.stages.routes import Route
from gateway.pipeline.flow.streams.receipts import joint_receipt


class _Held(NamedTuple):
    batch: Batch  # of one row
    due_ns: int  # monotonic


class IntermediateStates:
    """Suppresses intermediate states, each for the time of its tag."""

    def __init__(self, on_hold: Callable[[], None]) -> None:
        """`on_hold()` is called when `deadline_ns` may have become earlier."""
        self.held: Final[dict[tuple[Layout, int], _Held]] = {}
        self._on_hold: Final = on_hold
        self._times_ns: Mapping[Layout, Mapping[int, int]] = {}
        self._released: Batch | None = None

    def configure(self, times_ns: Mapping[Layout, Mapping[int, int]]) -> None:
        """Set the times by layout and column. The new driver of a layout that is gone reads it again."""
        self._times_ns = times_ns
        for key in [key for key in self.held if key[0] not in times_ns]:
            del self.held[key]

    def is_needed(self, layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return layout in self._times_ns

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""

        def suppress(batch: Batch) -> Receipt:
            if batch is self._released or not (self.held or DOUBLE_INTERMEDIATE in batch.values):
                return later(batch)
            return joint_receipt([later(part) for part in list(self._parts(batch))])

        return suppress

    def deadline_ns(self) -> int:
        """Return when the first of the `held` states is due."""
        return min(item.due_ns for item in self.held.values())

    def release(self, now_ns: int, put: Route) -> None:
        """Put the states that have lasted for their time."""
        for key in [key for key, item in self.held.items() if item.due_ns <= now_ns]:
            self._released = self.held.pop(key).batch
            put(self._released)
        self._released = None

    def _parts(self, batch: Batch) -> Iterator[Batch]:
        """Yield the rows to pass on, in order, with the held states that must precede them."""
        times_ns, rows = self._times_ns[batch.layout], list[int]()
        for row, (column, value) in enumerate(zip(columns_of(batch), batch.values, strict=True)):
            if (limit_ns := times_ns.get(column)) is None:
                rows.append(row)
                continue
            key = batch.layout, column
            if value == DOUBLE_INTERMEDIATE and not item_at(batch.quality, row) & q.BAD:
                if key not in self.held:
                    self.held[key] = _Held(_part(batch, [row]), batch.monotonic_ns + limit_ns)
                    self._on_hold()
                continue
            held = self.held.pop(key, None)
            if held is not None and not _is_end_in_time(held.batch, batch, row, limit_ns):
                if rows:
                    yield _part(batch, rows)
                yield held.batch
                rows = []
            rows.append(row)
        if rows:
            yield _part(batch, rows)


def _is_end_in_time(held: Batch, batch: Batch, row: int, limit_ns: int) -> bool:
    """Return whether a row ends the travel in time. Buffered events arrive together, so their times count."""
    left_ns, arrived_ns = item_at(held.source_time_ns, 0), item_at(batch.source_time_ns, row)
    is_late = left_ns is not None and arrived_ns is not None and arrived_ns - left_ns > limit_ns
    return batch.values[row] in {DOUBLE_OFF, DOUBLE_ON} and not is_late


def _part(batch: Batch, rows: list[int]) -> Batch:
    if len(rows) == len(batch.values):
        return batch
    part = select_rows(batch, rows)
    part.deadbands, part.is_repeated = batch.deadbands, batch.is_repeated
    return part
