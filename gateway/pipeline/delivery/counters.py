"""Persists the state of calculated tags. It is read at startup, and written every minute and at shutdown."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, TypeAlias

from gateway.aio.environment import current_environment
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.flow.calculated.counters import Count, CounterFile

_log = logging.getLogger("gateway.counters")
SAVE_EVERY_NS: Final = 60_000_000_000  # the most that a power cut loses of a counter; limits memory card wear
SLICE_NS: Final = 2_000_000
PAUSE_FACTOR: Final = 4  # pause for this multiple of the time spent working
INTERVAL_FACTOR: Final = (
    1000  # save interval as a multiple of the work time: 10 minutes for 100,000 windowed tags
)
TRIM_ABOVE_COUNTS: Final = (
    50  # counts above which memory is released after a save; windowed tags have large ones
)
Counts: TypeAlias = Callable[[], Iterable[Count]]


class CounterStore:
    """Loads and periodically saves the counters of calculated tags. It has no overhead if there are none."""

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
        self._saved = hash(())  # hash of the last saved counts, which can be too large to keep
        self._is_closed = False
        self._is_failing = False  # so that a write failure is logged only once
        self._is_saving = False
        self._is_urgent = False
        self._interval_ns = SAVE_EVERY_NS  # longer if saving takes much work
        self._next_ns = clock.monotonic_ns() + SAVE_EVERY_NS

    def read(self) -> tuple[Count, ...]:
        """Return the saved counts. If they cannot be read, log an error and return none."""
        try:
            counts = self._file.read()
        except StorageError as error:
            _log.error(
                "cannot read the saved calculated counters: they restart from their initial values",
                extra={"reason": str(error)},
            )
            return ()
        self._saved = hash(counts)
        return counts

    def save_soon(self, period_ns: int) -> None:
        """Save with the next `maintain`, because of a change that recurs every `period_ns`.

        A change that is more frequent than regular saves waits for the next of them.
        """
        self._is_urgent |= period_ns > self._interval_ns

    def maintain(self, counts: Counts) -> None:
        """Start a background save if one is due. Called every second."""
        now_ns = self._clock.monotonic_ns()
        if (self._is_urgent or now_ns >= self._next_ns) and not self._is_saving:
            self._is_saving, self._is_urgent = True, False
            self._next_ns = now_ns + SAVE_EVERY_NS
            self._launch("save counters", self._save_in_background(counts))

    async def close(self, counts: Counts) -> None:
        """Save the counts a last time at shutdown, after polling has stopped."""
        self._is_closed = True
        last = tuple(counts())
        if hash(last) != self._saved:
            await self._save(last)

    async def _save_in_background(self, counts: Counts) -> None:
        try:
            await self._save_in_slices(iter(counts()))
        finally:
            self._is_saving = False

    async def _save_in_slices(self, counts: Iterator[Count]) -> None:
        """Collect the counts in short slices and save them.

        For 100,000 windowed tags this takes about a second.
        """
        collected, began_ns, worked_ns = list[Count](), self._clock.monotonic_ns(), 0
        for count in counts:
            collected.append(count)
            took_ns = self._clock.monotonic_ns() - began_ns
            if took_ns > SLICE_NS:
                worked_ns += took_ns
                await asyncio.sleep(PAUSE_FACTOR * took_ns / 1e9)
                began_ns = self._clock.monotonic_ns()
        self._next_ns = max(self._next_ns, began_ns + INTERVAL_FACTOR * worked_ns)
        self._interval_ns = max(SAVE_EVERY_NS, INTERVAL_FACTOR * worked_ns)
        saved = tuple(collected)
        if hash(saved) != self._saved and not self._is_closed:  # after `close`, the file holds newer counts
            await self._save(saved)

    async def _save(self, counts: tuple[Count, ...]) -> None:
        await self._run_in_thread(partial(self._write, counts))

    def _write(self, counts: tuple[Count, ...]) -> None:
        try:
            self._file.write(counts)
            self._saved, self._is_failing = hash(counts), False
            if len(counts) > TRIM_ABOVE_COUNTS:
                current_environment().trim_heap()  # encoding used megabytes that are not needed for minutes
        except StorageError as error:
            if not self._is_failing:
                _log.error(
                    "cannot save the calculated counters: they will not survive a restart",
                    extra={"reason": str(error)},
                )
            self._is_failing = True
