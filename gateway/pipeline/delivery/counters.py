"""What calculated tags know, over a restart: read at the start, written each minute and at the end."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, TypeAlias

from gateway.aio.memory import give_back
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.flow.counters import Count, CounterFile

_log = logging.getLogger("gateway.counters")
SAVE_EVERY_NS: Final = (
    60_000_000_000  # what a power cut takes from a counter at most; a memory card lives by it
)
AT_ONCE_NS: Final = 2_000_000
LEISURE: Final = 4  # times as long as it worked
SELDOM: Final = 1000  # times as long as it worked: 100,000 tags over time are written each 10 minutes
MANY: Final = 50  # counts, of which those of tags over time are each of hundreds
Counts: TypeAlias = Callable[[], Iterable[Count]]


class CounterKeeper:
    """Costs nothing where no tag counts."""

    def __init__(
        self,
        file: CounterFile,
        *,
        clock: Clock,
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        self._file = file
        self._clock = clock
        self._run_in_thread = run_in_thread
        self._launch = launch
        self._saved = hash(())  # of what was written last: with tags over time it is much
        self._is_closed = False
        self._is_failing = False  # that is logged once
        self._is_saving = False
        self._is_urgent = False
        self._interval_ns = SAVE_EVERY_NS  # longer if saving takes much work
        self._next_ns = clock.monotonic_ns() + SAVE_EVERY_NS

    def read(self) -> tuple[Count, ...]:
        """What counters said before; nothing, and an error in the log, where that is not known any more."""
        try:
            counts = self._file.read()
        except StorageError as error:
            _log.error("calculated counters begin anew", extra={"reason": str(error)})
            return ()
        self._saved = hash(counts)
        return counts

    def save_soon(self, period_ns: int) -> None:
        """Save with the next `maintain`, because of a change that recurs every `period_ns`.

        A change that is more frequent than regular saves waits for the next of them.
        """
        self._is_urgent |= period_ns > self._interval_ns

    def maintain(self, counts: Counts) -> None:
        """Each second."""
        now_ns = self._clock.monotonic_ns()
        if (self._is_urgent or now_ns >= self._next_ns) and not self._is_saving:
            self._is_saving, self._is_urgent = True, False
            self._next_ns = now_ns + SAVE_EVERY_NS
            self._launch("save counters", self._save_in_background(counts))

    async def close(self, counts: Counts) -> None:
        """At the end, once nothing is read any more."""
        self._is_closed = True
        last = tuple(counts())
        if hash(last) != self._saved:
            await self._save(last)

    async def _save_in_background(self, counts: Counts) -> None:
        try:
            await self._save_at_leisure(iter(counts()))
        finally:
            self._is_saving = False

    async def _save_at_leisure(self, counts: Iterator[Count]) -> None:
        """Of 100,000 tags over time, each knows what to say after a second of work: others go first."""
        found, began_ns, worked_ns = list[Count](), self._clock.monotonic_ns(), 0
        for one in counts:
            found.append(one)
            took_ns = self._clock.monotonic_ns() - began_ns
            if took_ns > AT_ONCE_NS:
                worked_ns += took_ns
                await asyncio.sleep(LEISURE * took_ns / 1e9)
                began_ns = self._clock.monotonic_ns()
        self._next_ns = max(self._next_ns, began_ns + SELDOM * worked_ns)
        self._interval_ns = max(SAVE_EVERY_NS, SELDOM * worked_ns)
        saved = tuple(found)
        if hash(saved) != self._saved and not self._is_closed:  # else what is written is newer
            await self._save(saved)

    async def _save(self, counts: tuple[Count, ...]) -> None:
        await self._run_in_thread(partial(self._write, counts))

    def _write(self, counts: tuple[Count, ...]) -> None:
        try:
            self._file.write(counts)
            self._saved, self._is_failing = hash(counts), False
            if len(counts) > MANY:
                give_back()  # the text of all of them took megabytes, and is not needed for minutes
        except StorageError as error:
            if not self._is_failing:
                _log.error("calculated counters are not kept for a restart", extra={"reason": str(error)})
            self._is_failing = True
