"""Saves the alarm list, and marks new faults on disk before they are published."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.core.alarms import AlarmState
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch, RunInThread
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.evaluation.reported import ReportedFaults
from gateway.features.alarms.publishing.events import AlarmEvents
from gateway.features.alarms.saving.run_marks import RunMarks, can_mark
from gateway.features.alarms.saving.storage import AlarmStorage, SavedAlarms

_log = logging.getLogger("gateway.alarms")

SAVE_NS_MIN: Final = 1_000_000_000  # minimum interval between saves of process-driven changes
SAVE_NS_PER_BYTE: Final = 10_000  # a long list is saved less often: at most 100 kB per second
_MARKS_PER_SAVE: Final = 100  # each is a file; a larger burst of new faults saves the list instead
_MARK_WAIT_S: Final = 0.5  # longest time for which publishing waits for a mark


class AlarmSaver:
    """Schedules the saves and marks of one run. Its owner clears `is_saved` after each change."""

    def __init__(
        self,
        *,
        storage: AlarmStorage,
        marks: RunMarks,
        register: AlarmRegister,
        reported: ReportedFaults,
        events: AlarmEvents,
        first_sequence: int,
        to_save: Callable[[], SavedAlarms],
        write_lock: asyncio.Lock,
        is_blocked: Callable[[], bool],
        clock: Clock,
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        self._storage: Final = storage
        self._marks: Final = marks
        self._register: Final = register
        self._reported: Final = reported
        self._events: Final = events
        self._first_sequence: Final = first_sequence
        self._to_save: Final = to_save
        self._write_lock: Final = write_lock
        self._is_blocked: Final = is_blocked
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._loop: Final = asyncio.get_running_loop()
        self.error = ""  # why the list could not be saved
        self._is_flushing = self.is_stopped = False
        self.is_saved = True
        self._marked: set[str] = set()  # faults that were raised since the last save
        self._to_mark: list[AlarmState] = []
        self._mark_wait: asyncio.TimerHandle | None = None  # set while publishing waits for marks
        self._save_ns = 0  # earliest time for the next save

    def save_if_due(self, now_ns: int) -> None:
        """Start a save if the list has changed and the pause after the last save has passed."""
        if not self.is_saved and now_ns >= self._save_ns and not self._write_lock.locked():
            self._launch("save alarms", self.save())

    def publish_soon(self) -> None:
        """Schedule the publishing of pending changes, which may wait for their marks."""
        if self._events.has_pending and not self._is_flushing:
            self._is_flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flushing = False
        if self._mark_wait is None or not self._events.can_wait:
            self._events.flush()

    def end_mark_wait(self) -> None:
        """Publish the pending changes without waiting for their marks any longer."""
        if self._mark_wait is not None:
            self._mark_wait.cancel()
            self._mark_wait = None
        self._events.flush()

    async def mark_run(self) -> None:
        """Record that this run publishes changes, so that the next one can detect an interruption."""
        async with self._write_lock:
            if self._events.layout is not None and not self.is_stopped:
                await self._run_in_thread(partial(self._marks.write, self._first_sequence, self._to_save()))

    def mark_soon(self, state: AlarmState, *, is_new: bool) -> None:
        """Mark a fault before it is published: the next run can clear it only if it knows the name."""
        alarm = self._register.find(state.name)
        if self._events.layout is None or alarm is None or alarm.spec.check is not None:
            return
        if state.name not in self._marked and (is_new or len(self._marked) < _MARKS_PER_SAVE):
            self._marked.add(state.name)
            self._to_mark.append(state)
            if len(self._to_mark) == 1:
                self._mark_wait = self._mark_wait or self._loop.call_later(_MARK_WAIT_S, self.end_mark_wait)
                self._launch("mark unsaved alarms", self._mark_faults())

    async def _mark_faults(self) -> None:
        async with self._write_lock:
            states, self._to_mark = tuple(self._to_mark), []
            if not self.is_saved and not self.is_stopped:
                unsaved = SavedAlarms(self._register.last, states, self._reported.to_saved())
                if max(len(self._marked), len(states)) <= _MARKS_PER_SAVE and can_mark(unsaved):
                    await self._run_in_thread(partial(self._marks.add, self._first_sequence, unsaved))
                else:
                    await self._save_locked()
        if not self._to_mark and not self.is_stopped:
            self.end_mark_wait()

    def _write(self, saved: SavedAlarms, *, is_publishing: bool) -> int:
        """Save the list and update the marks. Blocks."""
        try:
            size = self._storage.save(saved)
        except StorageError:
            self._marks.write(self._first_sequence, saved)
            raise
        self._marks.write(self._first_sequence if is_publishing else None)
        return size

    async def save(self) -> None:
        """Save the list if it has changed."""
        async with self._write_lock:
            if not self.is_saved:
                await self._save_locked()

    async def _save_locked(self) -> None:
        self.is_saved = True  # later changes are included in the next save
        self._marked.clear()
        saved, size = self._to_save(), 0
        # Changes that a blocked journal has not written are lost at a stop.
        is_publishing = self._events.layout is not None and (not self.is_stopped or self._is_blocked())
        try:
            size = await self._run_in_thread(partial(self._write, saved, is_publishing=is_publishing))
            self.error = ""
        except StorageError as error:
            self.is_saved = False
            if not self.error:
                _log.error(
                    "cannot save the alarm list: it will not survive a restart",
                    extra={"reason": str(error)},
                )
            self.error = f"cannot save the alarm list: {error}"
        pause_ns = max(SAVE_NS_MIN, size * SAVE_NS_PER_BYTE)
        self._save_ns = self._clock.monotonic_ns() + pause_ns
