"""Persists the state of calculated tags. It is written every minute and at shutdown."""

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
from gateway.disk.failed_disk import disk_errno
from gateway.disk.format_marks import NewerFormatError
from gateway.pipeline.flow.calculated.counters import Count, CounterFile

_log = logging.getLogger("gateway.counters")
SAVE_EVERY_NS: Final = 60_000_000_000  # limits memory card wear
RETRIES_PER_INTERVAL: Final = 12  # after a failed save
SLICE_NS: Final = 2_000_000
PAUSE_FACTOR: Final = 4  # pause for this multiple of the time spent working
# save interval as a multiple of the work time: 10 minutes for 100,000 windowed tags
INTERVAL_FACTOR: Final = 1000
# counts above which memory is released after a save; windowed tags have large ones
TRIM_ABOVE_COUNTS: Final = 50
Counts: TypeAlias = Callable[[], Iterable[Count]]
_NOT_FINAL: Final = Count("run", "not final", value=True)  # see `expect_final_save`; no tag has this identity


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
        self.error = ""  # why the counts are not saved
        self.damage = ""  # why the counts of earlier runs are lost, and how to accept that
        self.setback = ""  # why the counts may be older than published ones, and how to accept that
        self._is_setback_unrecorded = False  # only `_NOT_FINAL` shows it, so that must stay in the file
        self._expects_final_save = False
        self._is_unreadable = False  # the disk may still have the true counts, so they must not be replaced
        self._is_saving = False
        self._is_urgent = False
        self._interval_ns = SAVE_EVERY_NS  # longer if saving takes much work
        self._attempt_ns = clock.monotonic_ns()  # start of the last save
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
            if disk_errno(error) is not None or isinstance(error, NewerFormatError):
                self.error, self._is_unreadable = f"{error}; check the disk, then restart", True
            else:
                self._note_damage(error)
            return ()
        self._note_damage(None)
        self._saved = hash(counts)
        self._note_setback(is_new=_NOT_FINAL in counts)
        counts = tuple([count for count in counts if count != _NOT_FINAL])
        if counts and self._file.is_disk_failed():
            self.check_disk(counts)
        return counts

    def _note_damage(self, read_error: StorageError | None) -> None:
        """Set `damage` for a file that was just found damaged, or that an earlier run has set aside."""
        try:
            if read_error is not None:
                self._file.set_aside()
            if self._file.was_set_aside():
                reason = read_error or "their file was damaged"
                self.damage = f"{reason}; to accept that, delete {self._file.damaged_path} and restart"
        except OSError as error:
            self.error, self._is_unreadable = f"{read_error or error}; check the disk, then restart", True

    def _note_setback(self, *, is_new: bool) -> None:
        """Set `setback` if the previous run, or an earlier one, has missed its final save."""
        remedy = f"to accept that, delete {self._file.behind_path} (in a pair, on the active gateway)"
        try:
            if is_new:
                self._file.mark_behind()
            elif not self._file.is_marked_behind():
                self.setback = ""
                return
        except OSError as error:
            self._is_setback_unrecorded, remedy = is_new, f"{error}; check the disk, then restart"
        self.setback = (
            f"their last save is missing after a disk failure, power cut, crash or restore; {remedy}"
        )

    def set_behind(self, *, is_behind: bool) -> None:
        """Begin or end the `setback`, as the journal or the partner's totals require. Blocks on a change."""
        if is_behind == bool(self.setback):
            return
        if is_behind:
            self._note_setback(is_new=True)
            return
        self.setback, self._is_setback_unrecorded = "", False
        try:
            self._file.unmark_behind()
        except OSError as error:
            _log.warning("totals will be uncertain again after a restart", extra={"reason": str(error)})

    def expect_final_save(self, *, is_expected: bool) -> None:
        """Set whether the next run has a `setback` unless `close` saves the counts.

        This is written in advance, because a failed disk can record nothing.
        """
        self._is_urgent |= is_expected != self._expects_final_save
        self._expects_final_save = is_expected

    def _records(self, counts: Iterable[Count]) -> tuple[Count, ...]:
        is_marked = self._is_setback_unrecorded or (self._expects_final_save and not self._is_closed)
        return (*counts, _NOT_FINAL) if is_marked else tuple(counts)

    def check_disk(self, counts: tuple[Count, ...]) -> None:
        """Save the counts that were read, so that `error` is set before the first result. Blocks."""
        self._write(self._records(counts))

    def suspect_disk(self, reason: str) -> None:
        """Set `error` until a save succeeds, and try one with the next `maintain`."""
        self.error, self._is_urgent = self.error or reason, True

    def save_soon(self, period_ns: int) -> None:
        """Save with the next `maintain`, because of a change that recurs every `period_ns`.

        A change that is more frequent than regular saves waits for the next of them.
        """
        self._is_urgent |= period_ns > self._interval_ns

    def save_next(self) -> None:
        """Save with the next `maintain`."""
        self._is_urgent = True

    def maintain(self, counts: Counts) -> None:
        """Start a background save if one is due. Called every second."""
        now_ns = self._clock.monotonic_ns()
        is_retry_due = self.error and now_ns - self._attempt_ns >= self._interval_ns // RETRIES_PER_INTERVAL
        if (self._is_urgent or is_retry_due or now_ns >= self._next_ns) and not self._is_saving:
            self._is_saving, self._is_urgent, self._attempt_ns = True, False, now_ns
            self._next_ns = now_ns + SAVE_EVERY_NS
            self._launch("save counters", self._save_in_background(counts))

    async def close(self, counts: Counts) -> None:
        """Save the counts a last time at shutdown, after polling has stopped."""
        self._is_closed = True
        last = self._records(counts())
        if hash(last) != self._saved or self._expects_final_save:  # the mark may be being written
            await self._save(last)

    async def _save_in_background(self, counts: Counts) -> None:
        try:
            if self.setback and not self._is_setback_unrecorded:  # the operator may have accepted it
                self._note_setback(is_new=False)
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
        saved = self._records(collected)
        # after `close`, the file holds newer counts
        if (self.error or hash(saved) != self._saved) and not self._is_closed:
            await self._save(saved)

    async def _save(self, counts: tuple[Count, ...]) -> None:
        await self._run_in_thread(partial(self._write, counts))

    def _write(self, counts: tuple[Count, ...]) -> None:
        if self._is_unreadable:
            return
        try:
            self._file.write(counts)
            self._saved, self.error = hash(counts), ""
            if len(counts) > TRIM_ABOVE_COUNTS:
                current_environment().trim_heap()  # encoding used megabytes that are not needed for minutes
        except StorageError as error:
            if not self.error:
                _log.error(
                    "cannot save the calculated counters: they will not survive a restart",
                    extra={"reason": str(error)},
                )
            self.error = str(error)
