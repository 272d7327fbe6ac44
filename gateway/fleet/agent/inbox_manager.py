"""Keep the inbox in line with the plan: verify, download and clean up, one job at a time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.core.clock import Clock
from gateway.core.timing.backoff import backoff_delay
from gateway.fleet.agent.downloads.swarm import usable_neighbours
from gateway.fleet.agent.inbox import Inbox
from gateway.fleet.agent.jobs import Fetch, Gateway, Import, Job, JobState, Verify, run_job
from gateway.fleet.agent.memory import InboxContents, Memory, RolloutNotes
from gateway.fleet.agent.staging import SMALL_BYTES
from gateway.fleet.errors import FleetError
from gateway.fleet.rollout import Rollout
from gateway.fleet.trust.layout import TIMESTAMP_PATH

_log = logging.getLogger("gateway.fleet")

# verify even without a new publication: a root may have changed, or files may be lost
VERIFY_INTERVAL_S: Final = 86_400
RETRY_S: Final = 5.0  # delay after a job's first failure; it doubles up to the `ask` interval
SHARED_S: Final = 7 * 86_400  # how long pieces are kept for neighbours after their download
MEASURED_BYTES_MIN: Final = 200_000  # smaller downloads do not give a useful speed measurement
_VERIFYING: Final = -1  # pseudo roll-out number for the verification job


class InboxManager:
    """Runs the jobs that fill the inbox.

    `schedule` sets what is needed, and `changed()` is called when a job progresses.
    """

    def __init__(
        self,
        gateway: Gateway,
        memory: Memory,
        clock: Clock,
        *,
        launch: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        changed: Callable[[], None],
    ) -> None:
        self._gateway: Final = gateway
        self._memory: Final = memory
        self._clock: Final = clock
        self._launch: Final = launch
        self._changed: Final = changed
        self._inbox: Final = Inbox(gateway.locations.inbox)
        self._lock: Final = asyncio.Lock()  # protects the inbox
        self._task: asyncio.Task[None] | None = None
        # the running download: its roll-out number and `_is_sizing`
        self._current_fetch: tuple[int, bool] | None = None
        self._imports = 0  # imports that are running or waiting for the inbox
        self._mark: str | None = None  # mark of a publication that has yet to be verified
        self._verified: Final = asyncio.Event()
        self._verified_s = self._now_s()
        # backoff after failures: their count, and the time of the next attempt
        self._backoffs: Final[dict[int, tuple[int, float]]] = {}
        self._needs_cleanup = True
        self.checked: Final[set[int]] = set()  # roll-outs whose download state is valid for the current store
        self.last_error = ""  # why the newest publication could not be verified
        self.protocol = ""
        self.line_bytes = self.neighbour_bytes = 0

    @property
    def neighbours(self) -> tuple[str, ...]:
        """The neighbours' URLs from the configuration, or else from the fleet server."""
        share = self._gateway.settings.share
        if share is None:
            return ()
        named = [f"http://{address}" for address in share.neighbours] or self._memory.neighbours
        return usable_neighbours(named, self._gateway.shares_at)

    @property
    def is_changing_plan(self) -> bool:
        """Whether the inbox is being changed or is about to be, so the installer should not read it now."""
        is_working = self._task is not None and not self._task.done() and self._current_fetch is None
        return is_working or self._imports > 0 or self._is_verification_due()

    def on_announcement(self, mark: str) -> None:
        """Record the mark of the server's newest publication, and schedule a verification if
        one is needed.
        """
        verified = self._memory.verified
        if (
            mark != self._memory.mark
            or verified is None
            or verified.plan.group != self._gateway.identity.group
            or self._now_s() - self._verified_s > VERIFY_INTERVAL_S
            or not (self._inbox.folder / TIMESTAMP_PATH).exists()
        ):
            if mark != self._mark:
                self._backoffs.pop(_VERIFYING, None)
            self._mark = mark

    async def verification_ended(self) -> None:
        """Wait until no verification is due."""
        while self._is_verification_due():
            self._verified.clear()
            await self._verified.wait()

    def reset_backoffs(self) -> None:
        """Reset all backoff delays, so that failed jobs are retried now."""
        self._backoffs.clear()

    def store_changed(self) -> None:
        """Recheck the downloads after the store has changed: other deltas may apply, and pieces may be
        obsolete.
        """
        self.checked.clear()
        self._needs_cleanup = True

    def schedule(self, fetches: Mapping[int, Fetch], retained: Sequence[int], *, is_installing: bool) -> None:
        """Start or cancel jobs to match the plan.

        `fetches` is ordered most urgent first. `retained` lists the roll-outs whose pieces must be kept.
        """
        now_s = self._now_s()
        due = [
            (number, _is_sizing(task))
            for number, task in fetches.items()
            if self._backoffs.get(number, (0, 0.0))[1] <= now_s
        ]
        must_verify = self._is_verification_due() and not is_installing
        if self._task is not None and not self._task.done():
            if self._current_fetch is not None and (
                must_verify or self._imports or due[:1] != [self._current_fetch]
            ):
                self._current_fetch = None
                self._task.cancel()
        elif self._imports:
            return
        elif must_verify:
            self._start(self._verify)
        elif due:
            number = due[0][0]
            self._start(partial(self._fetch, number, fetches[number]), due[0])
        elif self._needs_cleanup and not is_installing and self._memory.verified is not None:
            self._start(partial(self._clean, retained))

    async def import_stick(self, folder: str) -> None:
        """Import a USB stick. Its roll-outs need no permit from the server. Raises `FleetError`."""
        self._imports += 1
        self._changed()
        try:
            async with self._lock:
                state = await run_job(Job(self._gateway, Import(folder)))
                if state.trouble:
                    raise FleetError(state.trouble)
                self._apply_plan(state)
                for notes in self._memory.notes.values():
                    notes.is_imported = True
                    if notes.stock is not None and not notes.stock.is_complete:
                        notes.stock = None
        finally:
            self._imports -= 1
            self._changed()

    def _is_verification_due(self) -> bool:
        return self._mark is not None and self._backoffs.get(_VERIFYING, (0, 0.0))[1] <= self._now_s()

    def _start(
        self, work: Callable[[], Coroutine[Any, Any, None]], fetched: tuple[int, bool] | None = None
    ) -> None:
        async def locked() -> None:
            async with self._lock:
                await work()

        self._task, self._current_fetch = self._launch(locked()), fetched
        self._task.add_done_callback(lambda _: self._changed())

    async def _verify(self) -> None:
        mark = self._mark
        state = await run_job(Job(self._gateway, Verify(), self.neighbours))
        self._verified.set()
        self.line_bytes += state.line_bytes
        self.neighbour_bytes += state.neighbour_bytes
        if state.trouble:
            if state.trouble != self.last_error:
                _log.warning("repository verification failed", extra={"reason": state.trouble})
            self.last_error = state.trouble
            self._back_off(_VERIFYING, is_long=state.is_refused)
            return
        self._apply_plan(state)
        self._memory.mark = mark or ""
        if self._mark == mark:
            self._mark = None

    def _apply_plan(self, state: JobState) -> None:
        memory, verified = self._memory, state.verified
        assert verified is not None  # the job has succeeded
        memory.notes = {
            offer.rollout.number: _notes_for(offer.rollout, memory)
            for offer in (*verified.offers, *verified.fallbacks)
        }
        if memory.verified is None or verified.publication != memory.verified.publication:
            _log.info("publication verified", extra={"publication": verified.publication})
        memory.verified, memory.has_new_keys = verified, state.has_new_keys
        self.last_error, self._verified_s = "", self._now_s()
        self.reset_backoffs()
        self.store_changed()

    async def _fetch(self, number: int, task: Fetch) -> None:
        notes, line_bytes, neighbour_bytes = self._memory.notes[number], self.line_bytes, self.neighbour_bytes
        before = notes.stock or InboxContents()

        def progressed(state: JobState) -> None:
            self.line_bytes = line_bytes + state.line_bytes
            self.neighbour_bytes = neighbour_bytes + state.neighbour_bytes
            self.protocol = state.protocol or self.protocol
            stock = state.stock
            if stock is None or stock.is_complete or state.trouble:  # handled with the job's result
                return
            if not before.trouble or (stock.fetched_bytes > before.fetched_bytes and not before.is_refused):
                notes.stock = stock

        state = await run_job(Job(self._gateway, task, self.neighbours), progressed)
        stock = state.stock or replace(before, is_complete=False)
        notes.stock = replace(stock, trouble=state.trouble, is_refused=state.is_refused)
        if state.line_bytes >= MEASURED_BYTES_MIN and state.line_s:
            self._memory.line_bytes_per_s = state.line_bytes / state.line_s
        if not state.trouble or stock.fetched_bytes > before.fetched_bytes:
            self._backoffs.pop(number, None)
        if state.trouble:
            self._back_off(number, is_long=state.is_refused)
        else:
            self.checked.add(number)

    async def _clean(self, retained: Sequence[int]) -> None:
        self._needs_cleanup = False
        verified, stocks = self._memory.verified, [self._memory.notes[number].stock for number in retained]
        assert verified is not None  # see `schedule`
        clean = partial(
            self._inbox.clean,
            pieces={sha256 for stock in stocks if stock is not None for sha256 in stock.pieces},
            files=verified.files,
            spared_s=0 if self._gateway.settings.share is None else SHARED_S,
            now_s=self._clock.wall_ns() / 1e9,
        )
        try:
            await BlockingCall("inbox", clean).result()
        except FleetError as error:
            _log.warning("cannot clean up the inbox", extra={"reason": str(error)})

    def _back_off(self, key: int, *, is_long: bool) -> None:
        """Delay a failed job's next attempt.

        Rejected content gets a long delay, because a retry would most likely download the same bytes again.
        """
        failures, usual_s = self._backoffs.get(key, (0, 0.0))[0], self._gateway.settings.ask_s
        first_s, limit_s = (usual_s, VERIFY_INTERVAL_S) if is_long else (RETRY_S, usual_s)
        self._backoffs[key] = (failures + 1, self._now_s() + backoff_delay(first_s, failures, limit=limit_s))

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9


def _notes_for(rollout: Rollout, memory: Memory) -> RolloutNotes:
    """Return the notes of a roll-out in a new plan. An extended configuration may need another piece."""
    for previous in () if memory.verified is None else memory.verified.offers:
        if rollout.continues(previous.rollout):
            notes = memory.notes[rollout.number]
            return notes if rollout == previous.rollout else replace(notes, stock=None)
    return RolloutNotes()


def _is_sizing(task: Fetch) -> bool:
    """Return whether a task only determines the size of a roll-out whose download is postponed."""
    return task.missing_bytes_max == SMALL_BYTES
