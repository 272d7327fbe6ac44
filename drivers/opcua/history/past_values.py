"""One tag's past, forwards and backwards, from the questions that the historian answers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Final, NamedTuple

from drivers.opcua.quality import data_value
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core.driver import PastValues
from gateway.core.history import Page, Question
from gateway.core.samples import Gap, Sample
from gateway.pipeline.journal.historian import LIMIT_MAX, HistoryError

WINDOW_NS: Final = 60_000_000_000  # read at first, from late to early; then four times as much
PAGE_ROWS: Final = 5000  # of a long read: the event loop handles so many at a time
BUSY_WAIT_S: Final = 0.05
BUSY_TRIES: Final = 100


async def page_of(history: PastValues, question: Question) -> Page:
    """The answer. Raises HistoryError, and TimeoutError where others have asked too much."""
    for _ in range(BUSY_TRIES):
        answer: asyncio.Future[Page] = asyncio.get_running_loop().create_future()
        give_up = history.ask(
            question,
            done=answer.set_result,
            failed=lambda _code, reason, answer=answer: answer.set_exception(HistoryError(reason)),  # type: ignore[misc]  # bound to this try
        )
        if give_up is None:
            await asyncio.sleep(BUSY_WAIT_S)
            continue
        try:
            return await answer
        except asyncio.CancelledError:
            give_up()
            raise
    raise TimeoutError("too many questions about the past are at work")


class Tag(NamedTuple):
    """Whose past it is."""

    device: str
    tag: str
    type: BuiltInType


class HistoryReader:
    """Reads rows of one tag. Times are ns by wall clock; `to_ns` is not included."""

    def __init__(self, history: PastValues, tag: Tag) -> None:
        self._history: Final = history
        self._tag: Final = tag
        self._wanted: Final = lambda device, name: device == tag.device and name == tag.tag

    async def page(self, from_ns: int, to_ns: int, *, limit: int, after: str = "") -> Page:
        """Some rows in the order of recording. Raises `Refused`."""
        question = Question(
            wanted=self._wanted,  # by it the historian knows the next page
            from_ns=from_ns,
            to_ns=to_ns,
            limit=min(limit, LIMIT_MAX),
            after=after,
        )
        try:
            return await page_of(self._history, question)
        except TimeoutError as error:
            raise Refused(StatusCode.BadTooManyOperations) from error
        except HistoryError as error:
            raise Refused(StatusCode.BadUnexpectedError) from error

    async def pages(self, from_ns: int, to_ns: int) -> AsyncIterator[list[Sample | Gap]]:
        """Yield all rows in the order of recording, a page at a time. Raises `Refused`."""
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

    async def from_(self, at_ns: int, now_ns: int) -> DataValue | None:
        """Return the first value at or after a time."""
        row = await self.next_row(at_ns, now_ns)
        return None if row is None else self.value(row)

    def values(self, rows: Sequence[Sample | Gap]) -> list[DataValue]:
        """As clients get them, by time. A gap is a bad value at its beginning.

        The source time is the device's, or else when the gateway read the value: history is found by it.
        """
        return sorted([self.value(row) for row in rows], key=time_of)

    def value(self, row: Sample | Gap) -> DataValue:
        """Return one row as `values` does."""
        if isinstance(row, Gap):
            at_ns = row_time(row)
            return DataValue(None, StatusCode.BadDataLost, at_ns, at_ns)
        found = data_value(self._tag.type, row.value, row.quality, row.time_ns, row.received_ns)
        return found._replace(source_time_ns=row.time_ns)


def time_of(value: DataValue) -> int:
    """By which history is ordered."""
    return value.source_time_ns or 0


def row_time(row: Sample | Gap) -> int:
    """Return the time of a value, or the start of a gap."""
    return min(row.from_ns, row.to_ns) if isinstance(row, Gap) else row.time_ns


def _rows(page: Page) -> list[Sample | Gap]:
    return [row for row in page.rows if isinstance(row, Sample | Gap)]
