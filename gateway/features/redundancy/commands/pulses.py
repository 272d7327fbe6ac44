"""Keeps the pending ends of pulses in the cluster's store, so that the partner can send them."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from gateway.cluster.commanding.executor import PREFIX
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.contracts.pulses import PulseEnd, SharedPulseStore
from gateway.core.errors import StorageError
from gateway.features.redundancy.cadence import until_tick
from gateway.features.redundancy.ports import NotActiveError, Pair
from gateway.pipeline.commands.dispatcher import CommandDispatcher

_ENDS: Final = PREFIX + b"pulses/"
_CHECK_S: Final = 1.0


class SharedPulses:
    """Implements `PulseSharing`. While the role is forced, new ends are kept in the local file."""

    def __init__(self, pair: Pair) -> None:
        self._store: Final = pair.store
        self._role: Final = pair.role
        self._offline_reason: Final = pair.ports.host(CommandDispatcher).offline_reason
        self._local: Final = pair.ports.host(SharedPulseStore)
        self._sent: Final[dict[bytes, int]] = {}  # the revisions of the ends sent while the role was forced
        self._local.share(self)

    def ends(self) -> Sequence[PulseEnd]:
        """As `PulseSharing.ends`."""
        return [
            msgspec.json.decode(item.value, type=PulseEnd)
            for key, item in self._store.items(_ENDS).items()
            if self._sent.get(key) != item.changed
        ]

    def are_running(self) -> bool:
        """Return whether there is a pulse that this gateway can still end."""
        return any(not self._offline_reason(end.device) for end in self.ends())

    async def add(self, end: PulseEnd) -> bool:
        """As `PulseSharing.add`."""
        if self._role.is_forced:
            return False
        await self._commit(Put(_key(end), msgspec.json.encode(end)))
        return True

    async def remove(self, end: PulseEnd) -> None:
        """As `PulseSharing.remove`."""
        if not self._role.is_forced:
            await self._commit(Delete(_key(end)))
        elif (item := self._store.get(_key(end))) is not None:
            self._sent[_key(end)] = item.changed

    async def _commit(self, change: Put | Delete) -> None:
        try:
            await self._role.commit([change])
            await self._store.sync()
        except (StoreUnavailableError, NotActiveError) as error:
            raise StorageError(f"the cluster's store: {error}") from error

    async def run(self) -> None:
        """Share the changes that were made without the store, and follow the partner's, until cancelled."""
        while True:
            if self._role.has_majority:
                with suppress(StoreUnavailableError, StorageError):  # the ends stay stored and reported
                    for key, revision in list(self._sent.items()):
                        await self._store.commit([Delete(key)], [Check(key, revision)])
                        await self._store.sync()
                        del self._sent[key]
                    await self._local.move_local_ends(self._upload)
            self._local.on_shared_change()
            await asyncio.sleep(until_tick(_CHECK_S))

    async def _upload(self, end: PulseEnd) -> None:
        await self._store.commit([Put(_key(end), msgspec.json.encode(end))])


def _key(end: PulseEnd) -> bytes:
    return _ENDS + hashlib.sha256(msgspec.json.encode((end.peer, end.output))).hexdigest()[:32].encode()
