"""One tag's past, forwards and backwards, from the questions that the historian answers."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.opcua.quality import data_value
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue
from gateway.core.driver import PastValues
from gateway.journal.historian import LIMIT_MAX, HistoryError, Page, Question
from gateway.journal.samples import Gap, Sample

WINDOW_NS: Final = 60_000_000_000  # read at first, from late to early; then four times as much
ROWS_MAX: Final = 200_000  # of one answer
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

    async def whole(self, from_ns: int, to_ns: int) -> list[DataValue]:
        """Everything, by time. Raises `Refused` where it is too much."""
        found: list[DataValue] = []
        after = ""
        while from_ns < to_ns:
            page = await self.page(from_ns, to_ns, limit=LIMIT_MAX, after=after)
            found += self.values(_rows(page))  # a page at a time: others have their turn in between
            after = page.after
            if len(found) > ROWS_MAX:
                raise Refused(StatusCode.BadResponseTooLarge)
            if not after:
                break
        found.sort(key=time_of)
        return found

    async def latest(self, from_ns: int, to_ns: int, count: int) -> list[DataValue]:
        """The last so many of them, by time."""
        found: list[DataValue] = []
        window_ns = WINDOW_NS
        while to_ns > from_ns and len(found) < count:
            begin_ns = max(from_ns, to_ns - window_ns)
            found = await self.whole(begin_ns, to_ns) + found
            to_ns, window_ns = begin_ns, window_ns * 4
        return found[-count:]

    async def before(self, at_ns: int) -> DataValue | None:
        """What held at a time: the last value before it."""
        found = await self.latest(0, at_ns, 1)
        return found[0] if found else None

    async def from_(self, at_ns: int, now_ns: int) -> DataValue | None:
        """The first value at or after a time."""
        if at_ns >= now_ns:
            return None
        found = self.values(_rows(await self.page(at_ns, now_ns, limit=1)))
        return found[0] if found else None

    def values(self, rows: Sequence[Sample | Gap]) -> list[DataValue]:
        """As clients get them, by time. A gap is a bad value at its beginning.

        The source time is the device's, or else when the gateway read the value: history is found by it.
        """
        return sorted([self._value(row) for row in rows], key=time_of)

    def _value(self, row: Sample | Gap) -> DataValue:
        if isinstance(row, Gap):
            at_ns = min(row.from_ns, row.to_ns)
            return DataValue(None, StatusCode.BadDataLost, at_ns, at_ns)
        found = data_value(self._tag.type, row.value, row.quality, row.time_ns, row.received_ns)
        return found._replace(source_time_ns=row.time_ns)


def time_of(value: DataValue) -> int:
    """By which history is ordered."""
    return value.source_time_ns or 0


def _rows(page: Page) -> list[Sample | Gap]:
    return [row for row in page.rows if isinstance(row, Sample | Gap)]
