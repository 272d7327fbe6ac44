"""Periodic maintenance: persist the other sites' stream positions, and purge deletion records that all sites
have.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.cluster.storage import conflicting_values
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.forgotten import ForgottenDeletions
from gateway.cluster.storage.sites.changes.recorder import STEP, ChangeRecorder
from gateway.cluster.storage.sites.changes.records import ACKNOWLEDGED, RECORDS, ReceivedProgress
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import STREAMS, ChangeEntry, stream_of
from gateway.cluster.storage.sites.changes.transactions import OPERATIONS_AT_ONCE
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

INTERVAL_S: Final = 15.0
# deletion records kept after all sites have them, for a site that is later restored
REMOVALS_KEPT: Final = 10_000
REMOVALS_KEPT_MS: Final = 86_400_000  # younger deletion records are never purged
_streams: Final = msgspec.msgpack.Decoder(dict[int, int]).decode


def acknowledged_positions(store: AgentStore, site: str) -> dict[int, int]:
    """Return the last persisted position of each stream at a site."""
    item = store.copy.get(ACKNOWLEDGED + site.encode())
    return {} if item is None else _streams(item.value)


class Upkeep:
    """The change stream's periodic maintenance task. Start it with `run`."""

    def __init__(
        self,
        store: AgentStore,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
        *,
        clock: Clock,
        chunks: ChunkExchange | None,
        forgotten: ForgottenDeletions,
        progress_of: Callable[[str], ReceivedProgress],
        removals_kept: int = REMOVALS_KEPT,
    ) -> None:
        self._store: Final = store
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._senders: Final = senders
        self._clock: Final = clock
        self._removals_kept: Final = removals_kept
        self._chunks: Final = chunks
        self._forgotten: Final = forgotten
        self._progress_of: Final = progress_of
        self._is_content_checked = False

    async def run(self) -> None:
        """Run the maintenance periodically until cancelled. Raises `NotAgentError`."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            try:
                await self._save_positions()
                await self._adopt_forgotten()
                await self._purge_removals()
                await self._purge_obsolete()
                await self._check_content()
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.info("change stream maintenance failed, will retry", extra={"reason": str(error)})

    async def _check_content(self) -> None:
        """Once per agent, have the sites compared if chunks or files are missing: a backup may lack them."""
        if self._chunks is None or self._is_content_checked:
            return
        contents = [entry.content for _, entry in self._keeper.table.items()]
        for at in range(0, len(contents), STEP):
            if not await self._chunks.is_here(contents[at : at + STEP], are_stored=True):
                _log.warning("content of objects or files is missing: asking the other sites for it")
                await self._keeper.record_restore()
                for sender in self._senders.values():
                    sender.restart_handshake()
                break
            await asyncio.sleep(0)
        self._is_content_checked = True

    async def _save_positions(self) -> None:
        for site, sender in self._senders.items():
            await sender.tidy()
            positions = {stream: sender.position(stream) for stream in STREAMS}
            if positions != acknowledged_positions(self._store, site):
                await self._store.change(
                    [Put(ACKNOWLEDGED + site.encode(), msgspec.msgpack.encode(positions))]
                )

    async def _adopt_forgotten(self) -> None:
        """A site that has received all keys of another also lacks the deletions that the other has purged."""
        for site, sender in self._senders.items():
            progress = self._progress_of(site)
            if sender.is_compared and len(progress.streams) == len(STREAMS) and not progress.gaps:
                times = [pair for pair in sender.handshake.forgotten.items() if sender.rule_for(pair[0])]
                if operations := self._forgotten.raise_operations(times):
                    await self._store.change(operations)

    async def _purge_removals(self) -> None:
        async with self._keeper.lock:
            table = self._keeper.table
            removed = [(key, entry) for key in table.removed if (entry := table.get(key)) is not None]
            count = len(removed) - self._removals_kept
            if count <= 0:
                return
            oldest_ms = self._clock.wall_ns() // 1_000_000 - REMOVALS_KEPT_MS
            removed.sort(key=lambda item: item[1].record.place)
            purged = [
                (key, entry)
                for key, entry in removed[:count]
                if entry.record.place < oldest_ms and self._is_known_everywhere(key, entry)
            ][:OPERATIONS_AT_ONCE]
            if purged:
                times = [(key, entry.record.version.last.number) for key, entry in purged]
                deletions = [Delete(RECORDS + key) for key, _ in purged]
                await self._store.change([*self._forgotten.raise_operations(times), *deletions])
            for key, _ in purged:
                table.remove(key)

    async def _purge_obsolete(self) -> None:
        """Delete old origin markers and the values of resolved conflicts."""
        recorder = self._keeper
        await recorder.catch_up()
        async with recorder.lock:
            if recorder.has_unconfirmed:
                return
            records = {key: recorder.record(key) for key in recorder.table.conflicts}
            changes = [
                (key, change)
                for key, record in records.items()
                if record
                for change in record.version.changes
            ]
            keys = conflicting_values.obsolete_keys(self._store.copy, changes)
            keys += recorder.origins.obsolete_keys(recorder.upto)
            for at in range(0, len(keys), OPERATIONS_AT_ONCE):
                await self._store.change([Delete(key) for key in keys[at : at + OPERATIONS_AT_ONCE]])

    def _is_known_everywhere(self, key: bytes, entry: ChangeEntry) -> bool:
        """Return whether all sites of the rule have an entry.

        A site may have lost what it acknowledged, so this counts only after a handshake with it. Its own
        streams must have passed the change too, because only they reveal that it was restored.
        """
        rule = self._rules.replicated_rule(key)
        stream, position = stream_of(entry.record), entry.record.place
        return rule is not None and all(
            sender.is_compared
            and sender.position(stream) >= position
            and max(self._progress_of(site).runs.values(), default=0) >= entry.record.version.last.number
            and key not in sender.stuck
            and rule.match not in sender.peer.paused
            for site, sender in self._senders.items()
            if site in rule.at
        )
