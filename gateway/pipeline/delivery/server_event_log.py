"""Server state that survives a restart: events in the journal, and counters that clients have reset."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.ports import FrozenCounter, Receipt
from gateway.core.quality import SUBSTITUTED
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.calculated.resettable_counters import Count, CounterBlock, ResettableCounters
from gateway.pipeline.flow.hub import Hub

_log = logging.getLogger("gateway.counters")
FILE: Final = "tallies"
SAVE_EVERY_NS: Final = 60_000_000_000  # interval for saving counter values; a reset is saved immediately


class ServerEventLog:
    """Implementation of `core.ports.ServerEventLog`."""

    def __init__(
        self,
        filesystem: FileSystem,
        state: Path,
        *,
        hub: Hub,
        clock: Clock,
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, state / FILE),
            as_json(dict[str, Count]),
            consequence="resettable counters may be wrong after a restart",
        )
        self._hub: Final = hub
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._latest: Mapping[str, Count] | None = None  # the file's latest value; None until it is read
        self._next_ns = clock.monotonic_ns()  # the first save records that more may be read
        self._is_closed = False
        self._lock: Final = asyncio.Lock()

    def resettable_counters(self, blocks: Iterable[CounterBlock]) -> ResettableCounters:
        """Return the resettable counters of a configuration, with their state from before a restart or
        reload.

        If the saved state is unreadable, each counter shows its device's value and is flagged as
        discontinuous.
        """
        if self._latest is not None:
            return ResettableCounters(blocks, self._hub.derived.counters.to_save())
        self._latest = {}
        try:
            self._latest = self._file.load() or {}
        except StorageError as error:
            facts = {"file": str(self._file.path), "reason": str(error)}
            _log.error(
                "cannot read the saved counter resets: resettable counters show the devices' values again",
                extra=facts,
            )
            return ResettableCounters(blocks, {}, unknown=Count(has_jumped=True))
        return ResettableCounters(blocks, self._latest)

    # Interface for servers

    def record(self, batch: Batch) -> Receipt:
        """Write a server's own events to the journal."""
        return self._hub.put_server_event(batch)

    def last_frozen_value(self, point: str) -> FrozenCounter | None:
        """Return the frozen value of a counter, or None if it has none."""
        count = self._hub.derived.counters.counts.get(point)
        return None if count is None else count.frozen

    async def freeze(self, points: Sequence[str], *, clear: bool) -> Mapping[str, FrozenCounter]:
        """Freeze counters, reset them if `clear` is set, and save the result before returning it."""
        async with self._lock:
            counters, at_ns = self._hub.derived.counters, self._clock.wall_ns()
            frozen = {point: self._frozen_now(point, at_ns) for point in points}
            counts = self._to_save(counters.with_frozen(frozen, clear=clear))
            identities = {counters.identities[point] for point in points}
            await self._run_in_thread(partial(self._file.save_or_raise, dict(counts)))
            self._latest = counts
            # a reload may have replaced the object; the counts carry over
            counters = self._hub.derived.counters
            configured = {name: counts[key] for name, key in counters.identities.items() if key in identities}
            for batch in counters.set(
                configured, configured, self._clock.wall_ns(), self._clock.monotonic_ns()
            ):
                self._hub.put(batch)
        return frozen

    # Maintenance

    def maintain(self) -> None:
        """Save the counters: immediately after a reset, otherwise periodically. Called every second."""
        now_ns, counts = self._clock.monotonic_ns(), self._hub.derived.counters.to_save()
        is_due = now_ns >= self._next_ns
        if is_due:
            self._next_ns = now_ns + SAVE_EVERY_NS
        if not self._lock.locked() and (_bases(counts) != _bases(self._latest or {}) or is_due):
            self._launch("save resettable counters", self.save())

    async def save(self) -> None:
        """Save the current counter values if they have changed."""
        async with self._lock:
            counts = self._to_save()
            if counts != self._latest:
                self._latest = counts
                self._file.stage(dict(counts))
                await self._run_in_thread(self._file.flush)

    async def close(self) -> None:
        """Save the last readings of this run, after polling has stopped."""
        self._is_closed = True
        await self.save()

    def _to_save(self, counts: Mapping[str, Count] | None = None) -> dict[str, Count]:
        saved = self._hub.derived.counters.to_save(counts)
        return saved if self._is_closed else {key: replace(c, is_outdated=True) for key, c in saved.items()}

    def _frozen_now(self, point: str, at_ns: int) -> FrozenCounter:
        device, _, tag = point.partition("/")
        reading = self._hub.image.find(device, tag)
        if reading is None or not isinstance(reading.value, int) or reading.quality & SUBSTITUTED:
            return FrozenCounter(value=None, quality=0 if reading is None else reading.quality, at_ns=at_ns)
        has_jumped = self._hub.derived.counters.counts[point].has_jumped
        return FrozenCounter(value=reading.value, quality=reading.quality, at_ns=at_ns, has_jumped=has_jumped)


def _bases(counts: Mapping[str, Count]) -> list[tuple[str, int]]:
    return [(name, count.base) for name, count in counts.items()]
