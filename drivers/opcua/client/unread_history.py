"""What of a server's history is still to be read is on disk: a stop of the gateway loses none of it."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from drivers.opcua.client.intake import Intake
from drivers.opcua.client.items import Item
from drivers.opcua.client.last_values import address_of, go_on, last_stop, read_since, recall
from drivers.opcua.client.span import Mark, Span, after, mark_of
from drivers.opcua.client.unread_file import SavedMark, SavedSpan, SavedTag, Unread, UnreadFile
from drivers.opcua.wire.values import DataValue
from gateway.core.clock import Clock
from gateway.core.driver import PastValues
from gateway.core.errors import StorageError
from gateway.pipeline.journal.historian import HistoryError

RECALL_S: Final = 10.0  # for the journal
COMMIT_S: Final = 5.0  # for the journal to have what was read
SAVE_S: Final = 5.0  # between two states while the history is read
FAULT: Final = "cannot keep what is missing of the server's history: a stop of the gateway may lose it"
FILE: Final = "unread-history.json"
T = TypeVar("T")
_log = logging.getLogger("gateway.link")


class UnreadHistory:
    """Of one link. A fault of the disk is logged, and costs neither live values nor history."""

    def __init__(
        self, link: str, items: Sequence[Item], intake: Intake, clock: Clock, *, silence_ns: int
    ) -> None:
        """`silence_ns`: after which the server is known to be gone."""
        self._link: Final = link
        self._items: Final = tuple(items)
        self._intake: Final = intake
        self._clock: Final = clock
        self._silence_ns: Final = silence_ns
        self._file = UnreadFile(Path(FILE))
        self._history: PastValues | None = None
        self._saved: Unread | None = None  # of the last run, until the first session
        self._is_new = False
        self._is_begun = False
        self._lost_ns: int | None = None  # since when nothing comes; None: the server is being read
        self._behind: Final[set[Item]] = set()  # of which nothing came live in this session
        self._ends: Final[dict[Item, Mark]] = {}  # first live values in this session
        self._server_ns = 0  # when it began, by the server
        self._written: Unread | None = None  # what the file has, without what was added
        self._is_broken = False
        self._one_by_one: Final = asyncio.Lock()

    def store_in(self, folder: Path) -> None:
        """The link's folder in the state directory."""
        self._file = UnreadFile(folder / FILE)

    def recall_from(self, history: PastValues) -> None:
        """As `ReadsHistory.recall_from`."""
        self._history = history

    # Before the first session

    async def begin(self) -> None:
        """Note when the last values came: the server may stay away for longer than this run lasts."""
        if self._is_begun:
            return
        self._is_begun = True
        started_ns = self._clock.wall_ns()
        saved = await self._done(self._file.read, "what was missing of the server's history is lost")
        stopped_ns = None
        if self._history is not None:
            stopped_ns = await self._asked(last_stop(self._history, started_ns))
        self._is_new = saved is None and stopped_ns is None
        if saved is None:
            saved = Unread(at_ns=started_ns, lost_ns=stopped_ns or started_ns)
        elif saved.lost_ns is None:
            saved = msgspec.structs.replace(saved, lost_ns=stopped_ns or started_ns)
        self._saved, self._lost_ns = saved, saved.lost_ns
        await self._write(saved)

    async def recall(self, server_ns: int) -> None:
        """In the first session: what the file and the journal have of the time before the start."""
        saved, history = self._saved, self._history
        self._saved = self._history = None
        if saved is None:
            return
        read = None if history is None else await self._asked(read_since(self._items, history, saved))
        go_on(self._items, saved, read)
        if history is not None:
            ahead_ns = server_ns - self._clock.wall_ns() if server_ns else 0
            await self._asked(
                recall(
                    self._items,
                    history,
                    lost_ns=saved.lost_ns or 0,
                    ahead_ns=ahead_ns,
                    silence_ns=self._silence_ns,
                    is_new=self._is_new,
                )
            )
        await self._save()

    async def _asked(self, question: Awaitable[T]) -> T | None:
        try:
            async with asyncio.timeout(RECALL_S):
                return await question
        except (HistoryError, TimeoutError) as error:
            reason = str(error) or f"the journal did not answer within {RECALL_S:g} s"
            _log.warning(
                "the journal does not say what was read of the server before the start",
                extra={"link": self._link, "reason": reason},
            )
            return None

    # From session to session

    async def keep(self) -> None:
        """Before each attempt to connect: have on disk what is missing from now on."""
        if self._saved is None:
            await self._save()

    async def let_live(self, server_ns: int) -> None:
        """From now on live values are passed on, each after `before_live`."""
        self._server_ns, self._lost_ns = server_ns, None
        self._behind.update(item for item in self._items if item.is_behind)
        if self._written is not None:
            await self._add({})

    async def before_live(self, found: Iterable[tuple[Item, DataValue]]) -> None:
        """These are passed on next: what is missing before them is on disk then."""
        if not self._behind:
            return
        values: dict[Item, list[DataValue]] = {}
        for item, data in found:
            # Alarms that are active already are told with their old times.
            if item in self._behind and (not item.events or (data.source_time_ns or 0) >= self._server_ns):
                values.setdefault(item, []).append(data)
        if values:
            ends = {
                item: mark_of((after(those, self._intake.newest(item), is_known=False) or those)[0])
                for item, those in values.items()
            }
            await self._add(ends)
            self._behind.difference_update(ends)

    async def run(self) -> None:
        """Beside a session: follow what is read, until cancelled."""
        while True:
            await asyncio.sleep(SAVE_S)
            if self._written is not None:
                await self._save()

    def lose(self) -> None:
        """The session is over."""
        if self._lost_ns is None:
            self._lost_ns = self._clock.wall_ns()
        for item, end in self._ends.items():
            if item.is_behind:  # events: those that came live are known by their ids only as long as we run
                item.gaps[-1].end = end
        self._behind.clear()
        self._ends.clear()

    # On disk

    async def _save(self) -> None:
        async with self._one_by_one:
            state = Unread(
                at_ns=self._clock.wall_ns(),
                lost_ns=self._lost_ns,
                tags={item.point.name: tag for item in self._items if (tag := self._missing(item))},
            )
            before = self._written
            if not state.tags:
                if before is not None:
                    await self._done(self._file.remove)
                    self._written = None
            elif before is None or (before.tags, before.lost_ns) != (state.tags, state.lost_ns):
                with suppress(TimeoutError):  # storage has faults of its own
                    async with asyncio.timeout(COMMIT_S):
                        await self._intake.committed()
                    await self._write(state)

    def _missing(self, item: Item) -> SavedTag | None:
        spans = item.gaps
        if self._lost_ns is not None and item.source_ns and not item.is_behind:
            spans = [*spans, Span(item.newest)]  # as the next session begins
        if not spans:
            return None
        found = []
        for span in spans:
            end = span.end or self._ends.get(item)
            found.append(SavedSpan(_saved(span.begin), None if end is None else _saved(end)))
        return SavedTag(address_of(item), tuple(found))

    async def _write(self, state: Unread) -> None:
        await self._done(lambda: self._file.write(state))
        if not self._is_broken:
            self._written = state

    async def _add(self, ends: dict[Item, Mark]) -> None:
        async with self._one_by_one:
            more = Unread(
                at_ns=self._clock.wall_ns(),
                ends={item.point.name: _saved(end) for item, end in ends.items()},
            )
            if self._written is not None:  # else there is no file, as nothing is missing any more
                await self._done(lambda: self._file.add(more))
                self._written = msgspec.structs.replace(self._written, lost_ns=None)
            self._ends.update(ends)

    async def _done(self, work: Callable[[], T], fault: str = FAULT) -> T | None:
        """On a thread; also where nobody waits any more, so that a new driver finds it done."""
        job = asyncio.ensure_future(asyncio.to_thread(work))
        try:
            found = await asyncio.shield(job)
        except asyncio.CancelledError:
            await asyncio.wait([job])
            raise
        except StorageError as error:
            if not self._is_broken:
                _log.warning(fault, extra={"link": self._link, "reason": str(error)})
            self._is_broken = True
            return None
        self._is_broken = False
        return found


def _saved(mark: Mark) -> SavedMark:
    return None if mark.time_ns == math.inf else int(mark.time_ns), mark.value
