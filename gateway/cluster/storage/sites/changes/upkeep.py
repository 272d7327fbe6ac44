"""What is written down now and then: how far other sites are, and removals that all of them know."""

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
REMOVALS_KEPT: Final = 10_000  # that all sites know: one that is restored from a backup may not …
REMOVALS_KEPT_MS: Final = 86_400_000  # … and no younger ones are forgotten
_streams: Final = msgspec.msgpack.Decoder(dict[int, int]).decode


def told(store: AgentStore, site: str) -> dict[int, int]:
    """Up to which place a site had each stream when that was last noted."""
    item = store.copy.get(TOLD + site.encode())
    return {} if item is None else _streams(item.value)


class Upkeep:
    """`run` it."""

    def __init__(
        self,
        store: AgentStore,
        keeper: RecordKeeper,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
        *,
        clock: Clock,
        removals_kept: int = REMOVALS_KEPT,
    ) -> None:
        self._store: Final = store
        self._keeper: Final = keeper
        self._rules: Final = rules
        self._senders: Final = senders
        self._clock: Final = clock
        self._removals_kept: Final = removals_kept

    async def run(self) -> None:
        """Until cancelled. Raises `NotAgent`."""
        while True:
            await asyncio.sleep(EVERY_S)
            try:
                await self._note_places()
                await self._forget_removals()
            except NotAgent:
                raise
            except GatewayError as error:
                _log.info("what other sites have is noted later", extra={"reason": str(error)})

    async def _note_places(self) -> None:
        for site, sender in self._senders.items():
            await sender.tidy()
            places = {stream: sender.place(stream) for stream in STREAMS}
            if places != told(self._store, site):
                await self._store.change([Put(TOLD + site.encode(), msgspec.msgpack.encode(places))])

    async def _forget_removals(self) -> None:
        async with self._keeper.lock:
            table = self._keeper.table
            removed = [(key, entry) for key in table.removed if (entry := table.get(key)) is not None]
            count = len(removed) - self._removals_kept
            if count <= 0:
                return
            oldest_ms = self._clock.wall_ns() // 1_000_000 - REMOVALS_KEPT_MS
            removed.sort(key=lambda one: one[1].record.place)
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
        """What a site confirmed may be lost there: it counts once that site was asked again."""
        rule = self._rules.shared(key)
        stream, place = stream_of(entry.record), entry.record.place
        return rule is not None and all(
            sender.is_compared
            and sender.place(stream) >= place
            and key not in sender.stuck
            and rule.match not in sender.peer.paused
            for site, sender in self._senders.items()
            if site in rule.at
        )
