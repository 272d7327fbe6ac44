"""Persist which parts of a server's history are still unread, so that the backfill survives a gateway
restart.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from drivers.opcua.client.backfill.last_values import (
    address_of,
    last_stop,
    read_since,
    restore_gaps,
    restore_last_values,
)
from drivers.opcua.client.backfill.unread_file import SavedMark, SavedSpan, SavedTag, Unread, UnreadFile
from drivers.opcua.client.items import Item
from drivers.opcua.client.receiving.intake import Intake
from drivers.opcua.client.span import Mark, Span, mark_of, values_after
from drivers.opcua.wire.values import DataValue
from gateway.core.clock import Clock
from gateway.core.driver import PastValues
from gateway.core.errors import StorageError
from gateway.core.history import HistoryError

QUERY_TIMEOUT_S: Final = 10.0  # timeout for journal queries
COMMIT_TIMEOUT_S: Final = 5.0  # timeout for the journal to commit the values that were read
SAVE_INTERVAL_S: Final = 5.0  # interval between saves while the history is being read
FILE: Final = "unread-history.json"
T = TypeVar("T")
_log = logging.getLogger("gateway.link")


class UnreadHistory:
    """Persists the unread spans of one link.

    A disk error stops neither live values nor the backfill.
    """

    def __init__(
        self, link: str, items: Sequence[Item], intake: Intake, clock: Clock, *, silence_ns: int
    ) -> None:
        """`silence_ns` is how long it takes to detect that the server is gone."""
        self._link: Final = link
        self._items: Final = tuple(items)
        self._intake: Final = intake
        self._clock: Final = clock
        self._silence_ns: Final = silence_ns
        self._file = UnreadFile(Path(FILE))
        self._history: PastValues | None = None
        self._saved: Unread | None = None  # the previous run's state; kept until the first session
        self._is_new = False
        self._is_started = False
        self._lost_ns: int | None = None  # when values stopped arriving; None while they arrive
        self._behind: Final[set[Item]] = set()  # tags without a live value in this session yet
        self._ends: Final[dict[Item, Mark]] = {}  # the first live value of each tag in this session
        self._server_ns = 0  # start of the session, by the server's clock
        self._written: Unread | None = None  # the state last passed to the file, without updates
        self._file_lock: Final = asyncio.Lock()

    def set_state_dir(self, folder: Path) -> None:
        """Keep the file in `folder`, the link's folder in the state directory."""
        self._file = UnreadFile(folder / FILE)

    def recall_from(self, history: PastValues) -> None:
        """Set the gateway's history, from which the last recorded values are looked up."""
        self._history = history

    # Before the first session

    async def start(self) -> None:
        """Load the saved state and persist when values stopped, because the server may stay down for this
        whole run.
        """
        if self._is_started:
            return
        self._is_started = True
        started_ns = self._clock.wall_ns()
        try:
            saved = await _run_file_operation(self._file.read)
        except StorageError as error:
            saved = None
            _log.warning(
                "cannot load the unread spans of the server's history: they will not be backfilled",
                extra={"link": self._link, "reason": str(error)},
            )
        stopped_ns = None
        if self._history is not None:
            stopped_ns = await self._query_journal(last_stop(self._history, started_ns))
        self._is_new = saved is None and stopped_ns is None
        if saved is None:
            saved = Unread(at_ns=started_ns, lost_ns=stopped_ns or started_ns)
        elif saved.lost_ns is None:
            saved = msgspec.structs.replace(saved, lost_ns=stopped_ns or started_ns)
        self._saved, self._lost_ns = saved, saved.lost_ns
        await self._write(saved)

    async def restore(self, server_ns: int) -> None:
        """Restore the tags' gaps from the file and the journal. Has an effect only in the first session."""
        saved, history = self._saved, self._history
        self._saved = self._history = None
        if saved is None:
            return
        read = None if history is None else await self._query_journal(read_since(self._items, history, saved))
        restore_gaps(self._items, saved, read)
        if history is not None:
            ahead_ns = server_ns - self._clock.wall_ns() if server_ns else 0
            await self._query_journal(
                restore_last_values(
                    self._items,
                    history,
                    lost_ns=saved.lost_ns or 0,
                    ahead_ns=ahead_ns,
                    silence_ns=self._silence_ns,
                    is_new=self._is_new,
                )
            )
        await self._save()

    async def _query_journal(self, query: Awaitable[T]) -> T | None:
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                return await query
        except (HistoryError, TimeoutError) as error:
            reason = str(error) or f"the journal did not respond within {QUERY_TIMEOUT_S:g} s"
            _log.warning(
                "cannot look up in the journal which values were read before the restart",
                extra={"link": self._link, "reason": reason},
            )
            return None

    # Between sessions

    async def save_before_connect(self) -> None:
        """Save the unread spans. Called before each connection attempt."""
        if self._saved is None:
            await self._save()

    async def start_live(self, server_ns: int) -> None:
        """Record that live values are about to flow.

        `before_live` must be awaited before each is passed on.
        """
        self._server_ns, self._lost_ns = server_ns, None
        self._behind.update(item for item in self._items if item.awaits_live_value)
        if self._written is not None:
            await self._add({})

    async def before_live(self, samples: Iterable[tuple[Item, DataValue]]) -> None:
        """Save where the gaps end before these live values are passed on."""
        if not self._behind:
            return
        values: dict[Item, list[DataValue]] = {}
        for item, data in samples:
            # Alarms that are already active are reported with their original timestamps.
            if item in self._behind and (not item.events or (data.source_time_ns or 0) >= self._server_ns):
                values.setdefault(item, []).append(data)
        if values:
            ends = {
                item: mark_of(
                    (values_after(item_values, self._intake.newest(item), is_known=False) or item_values)[0]
                )
                for item, item_values in values.items()
            }
            await self._add(ends)
            self._behind.difference_update(ends)

    async def run(self) -> None:
        """Save the progress of the backfill periodically during a session, until cancelled."""
        while True:
            await asyncio.sleep(SAVE_INTERVAL_S)
            if self._written is not None:
                await self._save()

    def end_session(self) -> None:
        """Record that the session has ended."""
        if self._lost_ns is None:
            self._lost_ns = self._clock.wall_ns()
        for item, end in self._ends.items():
            if item.awaits_live_value:
                # end the gap of an event tag, because seen event IDs are kept only in memory
                item.gaps[-1].end = end
        self._behind.clear()
        self._ends.clear()

    # Persistence

    async def _save(self) -> None:
        async with self._file_lock:
            state = Unread(
                at_ns=self._clock.wall_ns(),
                lost_ns=self._lost_ns,
                tags={item.point.name: tag for item in self._items if (tag := self._missing(item))},
            )
            before = self._written
            if not state.tags:
                if before is not None:
                    await _run_file_operation(lambda: self._file.remove(state.at_ns))
                    self._written = None
            elif before is None or (before.tags, before.lost_ns) != (state.tags, state.lost_ns):
                with suppress(TimeoutError):  # storage reports its own errors
                    async with asyncio.timeout(COMMIT_TIMEOUT_S):
                        await self._intake.wait_committed()
                    await self._write(state)

    def _missing(self, item: Item) -> SavedTag | None:
        spans = item.gaps
        if self._lost_ns is not None and item.source_ns and not item.awaits_live_value:
            spans = [*spans, Span(item.newest)]  # the span that the next session will open
        if not spans:
            return None
        saved_spans = []
        for span in spans:
            end = span.end or self._ends.get(item)
            saved_spans.append(
                SavedSpan(_serialize_mark(span.begin), None if end is None else _serialize_mark(end))
            )
        return SavedTag(address_of(item), tuple(saved_spans))

    async def _write(self, state: Unread) -> None:
        await _run_file_operation(lambda: self._file.write(state))
        self._written = state

    async def _add(self, ends: dict[Item, Mark]) -> None:
        async with self._file_lock:
            more = Unread(
                at_ns=self._clock.wall_ns(),
                ends={item.point.name: _serialize_mark(end) for item, end in ends.items()},
            )
            if self._written is not None:  # otherwise there is no file, because nothing is unread
                await _run_file_operation(lambda: self._file.add(more))
                self._written = msgspec.structs.replace(self._written, lost_ns=None)
            self._ends.update(ends)


async def _run_file_operation(work: Callable[[], T]) -> T:
    """Run a file operation in a thread.

    Cancellation waits for the operation, so that a replacement driver finds it completed.
    """
    job = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        return await asyncio.shield(job)
    except asyncio.CancelledError:
        await asyncio.wait([job])
        raise


def _serialize_mark(mark: Mark) -> SavedMark:
    return None if mark.time_ns == math.inf else int(mark.time_ns), mark.value
