"""Read the history of one tag, forwards and backwards, through historian queries."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Final, NamedTuple

import msgspec

from drivers.opcua.quality import as_type, data_value
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue
from gateway.core.changes.past_points import is_superseded
from gateway.core.driver import PastValues
from gateway.core.history import LIMIT_MAX, HistoryError, HistoryPage, HistoryQuery
from gateway.core.quality import BAD
from gateway.core.samples import Gap, Sample
from gateway.kit.history_pages import query_page

WINDOW_NS: Final = 60_000_000_000  # first time window when reading backwards; it then grows fourfold
PAGE_ROWS: Final = 5000  # rows per page of a long read, which the event loop handles in one go


class Tag(NamedTuple):
    """Identifies the tag whose history is read."""

    device: str
    tag: str
    type: int  # `ServedPoint.kind`
    is_float: bool = False  # an integer `type` then rounds, as its `scale` allows


class HistoryReader:
    """Reads the history rows of one tag. Times are wall-clock nanoseconds, and `to_ns` is exclusive."""

    def __init__(self, history: PastValues, tag: Tag) -> None:
        self._history: Final = history
        self._tag: Final = tag
        self._is_selected: Final = lambda device, name: device == tag.device and name == tag.tag

    async def page(self, from_ns: int, to_ns: int, *, limit: int, after: str = "") -> HistoryPage:
        """Return one page of rows in the order of recording. Raises `SubscriptionError`."""
        query = HistoryQuery(
            wanted=self._is_selected,  # the historian's paging depends on this function
            from_ns=from_ns,
            to_ns=to_ns,
            limit=min(limit, LIMIT_MAX),
            after=after,
        )
        try:
            page = await query_page(self._history, query)
        except TimeoutError as error:
            raise SubscriptionError(StatusCode.BadTooManyOperations) from error
        except HistoryError as error:
            raise SubscriptionError(StatusCode.BadUnexpectedError) from error
        rows = [_for_node(row) if isinstance(row, Sample) else row for row in page.rows]
        return msgspec.structs.replace(page, rows=rows)

    async def pages(self, from_ns: int, to_ns: int) -> AsyncIterator[list[Sample | Gap]]:
        """Yield all rows in the order of recording, a page at a time. Raises `SubscriptionError`."""
        after = ""
        while from_ns < to_ns:
            page = await self.page(from_ns, to_ns, limit=PAGE_ROWS, after=after)
            yield _rows(page)
            after = page.after
            if not after:
                return

    async def latest_rows(self, from_ns: int, to_ns: int, count: int) -> list[Sample | Gap]:
        """Return the last `count` rows, by time."""
        latest: list[Sample | Gap] = []
        window_ns = WINDOW_NS
        while to_ns > from_ns and len(latest) < count:
            start_ns, earlier = max(from_ns, to_ns - window_ns), list[Sample | Gap]()
            async for rows in self.pages(start_ns, to_ns):
                # A gap belongs to the window in which it starts.
                earlier += [row for row in rows if row_time(row) >= start_ns or start_ns == from_ns]
                earlier = sorted(earlier, key=row_time)[-count:]
            latest = earlier + latest
            to_ns, window_ns = start_ns, window_ns * 4
        return latest[-count:]

    async def latest(self, from_ns: int, to_ns: int, count: int) -> list[DataValue]:
        """Return the last `count` values, by time."""
        return self.values(await self.latest_rows(from_ns, to_ns, count))

    async def before(self, at_ns: int) -> DataValue | None:
        """Return the last value before a time."""
        values = await self.latest(0, at_ns, 1)
        return values[0] if values else None

    async def next_row(self, at_ns: int, now_ns: int) -> Sample | Gap | None:
        """Return the first row at or after a time."""
        rows = _rows(await self.page(at_ns, now_ns, limit=1)) if at_ns < now_ns else []
        return rows[0] if rows else None

    async def at_or_after(self, at_ns: int, now_ns: int) -> DataValue | None:
        """Return the first value at or after a time."""
        row = await self.next_row(at_ns, now_ns)
        return None if row is None else self.value(row)

    def values(self, rows: Sequence[Sample | Gap]) -> list[DataValue]:
        """Convert rows to DataValues, sorted by time. A gap becomes a bad value at its start.

        The source timestamp is the device's, or else the time when the gateway read the value. History is
        looked up by that timestamp.
        """
        return sorted([self.value(row) for row in rows], key=time_of)

    def value(self, row: Sample | Gap) -> DataValue:
        """Convert one row to a DataValue, as `values` does."""
        if isinstance(row, Gap):
            at_ns = row_time(row)
            return DataValue(None, StatusCode.BadDataLost, at_ns, at_ns)
        number = row.value if self._tag.is_float else as_type(self._tag.type, row.value)
        value = data_value(self._tag.type, number, row.quality, row.time_ns, row.received_ns)
        return value._replace(source_time_ns=row.time_ns)


def time_of(value: DataValue) -> int:
    """Return the timestamp by which historical values are ordered."""
    return value.source_time_ns or 0


def row_time(row: Sample | Gap) -> int:
    """Return the time of a value, or the start of a gap."""
    return min(row.from_ns, row.to_ns) if isinstance(row, Gap) else row.time_ns


def _for_node(sample: Sample) -> Sample:
    """Make a value bad if it has an earlier type or unit, because a node has only one of each."""
    return msgspec.structs.replace(sample, value=None, quality=BAD) if is_superseded(sample.point) else sample


def _rows(page: HistoryPage) -> list[Sample | Gap]:
    return [row for row in page.rows if isinstance(row, Sample | Gap)]
