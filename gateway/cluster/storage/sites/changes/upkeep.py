"""Periodic maintenance: persist the other sites' stream positions, and purge deletion records that all sites
have.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.changes.keeper import RecordKeeper
from gateway.cluster.storage.sites.changes.records import RECORDS, TOLD
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import STREAMS, Entry, stream_of
from gateway.cluster.storage.sites.changes.transactions import OPERATIONS_AT_ONCE
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

EVERY_S: Final = 15.0
# deletion records kept after all sites have them, for a site that is later restored
REMOVALS_KEPT: Final = 10_000
REMOVALS_KEPT_MS: Final = 86_400_000  # younger deletion records are never purged
_streams: Final = msgspec.msgpack.Decoder(dict[int, int]).decode


def told(store: AgentStore, site: str) -> dict[int, int]:
    """Return the last persisted position of each stream at a site."""
    item = store.copy.get(TOLD + site.encode())
    return {} if item is None else _streams(item.value)


class Upkeep:
    """The change stream's periodic maintenance task. Start it with `run`."""

    def __init__(
        self,
        store: AgentStore,
        record_keeper: RecordKeeper,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
        *,
        clock: Clock,
        removals_kept: int = REMOVALS_KEPT,
    ) -> None:
        self._store: Final = store
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._senders: Final = senders
        self._clock: Final = clock
        self._removals_kept: Final = removals_kept

    async def run(self) -> None:
        """Run the maintenance periodically until cancelled. Raises `NotAgent`."""
        while True:
            await asyncio.sleep(EVERY_S)
            try:
                await self._note_places()
                await self._forget_removals()
            except NotAgent:
                raise
            except GatewayError as error:
                _log.info("change stream maintenance failed, will retry", extra={"reason": str(error)})

    async def _note_places(self) -> None:
        for site, sender in self._senders.items():
            await sender.tidy()
            positions = {stream: sender.place(stream) for stream in STREAMS}
            if positions != told(self._store, site):
                await self._store.change([Put(TOLD + site.encode(), msgspec.msgpack.encode(positions))])

    async def _forget_removals(self) -> None:
        async with self._keeper.lock:
            table = self._keeper.table
            removed = [(key, entry) for key in table.removed if (entry := table.get(key)) is not None]
            count = len(removed) - self._removals_kept
            if count <= 0:
                return
            oldest_ms = self._clock.wall_ns() // 1_000_000 - REMOVALS_KEPT_MS
            removed.sort(key=lambda item: item[1].record.place)
            keys = [
                key
                for key, entry in removed[:count]
                if entry.record.place < oldest_ms and self._is_known(key, entry)
            ][:OPERATIONS_AT_ONCE]
            if keys:
                await self._store.change([Delete(RECORDS + key) for key in keys])
            for key in keys:
                table.forget(key)

    def _is_known(self, key: bytes, entry: Entry) -> bool:
        """Return whether all sites of the rule have an entry.

        A site may have lost what it acknowledged, so this counts only after a handshake with it.
        """
        rule = self._rules.shared(key)
        stream, position = stream_of(entry.record), entry.record.place
        return rule is not None and all(
            sender.is_compared
            and sender.place(stream) >= position
            and key not in sender.stuck
            and rule.match not in sender.peer.paused
            for site, sender in self._senders.items()
            if site in rule.at
        )
