"""Carries the ids of commands into and out of a forced period, in which the store is unavailable."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

import msgspec

from gateway.cluster.commanding.executor import BATCH
from gateway.cluster.commanding.ids import IDS, IdRecord
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.cluster.wire.commands import Check, Put
from gateway.features.redundancy.cadence import until_tick
from gateway.features.redundancy.partner import PartnerError
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.state_file import PairFile
from gateway.pipeline.commands.memory import ACCEPTED_MAX

_SUBJECT: Final = "commands/1/forced-ids"
_CHECK_S: Final = 1.0
_TAKEOVER_S: Final = 0.5  # a partner that has just failed must not delay the takeover for longer


class ForcedIds:
    """Implements `UncommittedIds`. Both gateways keep such an id on disk until the store has it."""

    def __init__(self, pair: Pair) -> None:
        self._pair: Final = pair
        self._file: Final = PairFile(pair, "command ids", dict[bytes, IdRecord])
        self._claims: Final = self._file.read()
        self._logged: dict[bytes, bytes] = {}  # in the member's log, but not in its copy of the store
        self._has_pulled = False  # during the current contact
        pair.partner.serve(_SUBJECT, self._serve)

    def get(self, key: bytes) -> IdRecord | None:
        """As `UncommittedIds.get`."""
        if key in self._logged:
            return msgspec.json.decode(self._logged[key], type=IdRecord)
        return self._claims.get(key)

    async def add(self, key: bytes, record: IdRecord) -> str:
        """As `UncommittedIds.add`."""
        self._claims[key] = record
        await self._save()
        if error := self._file.error:
            self._claims.pop(key, None)
            await self._save()  # a retry must not store the id of a command that was rejected
        return error

    async def catch_up(self) -> None:
        """Collect the ids that the local copy of the store may lack, before the gate opens."""
        self._logged = await self._pair.store.unapplied(IDS) if self._pair.role.is_forced else {}
        if self._pair.role.has_partner:
            await self._pull(_TAKEOVER_S)

    async def run(self) -> None:
        """Fetch the partner's ids at each new contact, and move all to the store, until cancelled."""
        role = self._pair.role
        while True:
            await asyncio.sleep(until_tick(_CHECK_S))
            if not role.has_partner:
                self._has_pulled = False
            elif not self._has_pulled:
                await self._pull(3 * _CHECK_S)
            if self._claims and role.has_majority:
                with suppress(StoreUnavailableError):  # the role reports it
                    await self._commit()

    def warnings(self) -> Iterator[str]:
        """Yield a warning if a newer file keeps the ids from being saved."""
        if self._claims and self._file.format_error:
            yield f"cannot save the command ids of a forced period: {self._file.format_error}"

    async def _serve(self, _body: bytes) -> bytes:
        return msgspec.msgpack.encode(self._claims)

    async def _pull(self, timeout_s: float) -> None:
        try:
            body = await self._pair.partner.request(_SUBJECT, timeout_s=timeout_s)
        except PartnerError:  # `run` tries again
            self._has_pulled = False
            return
        self._has_pulled = True
        if claims := msgspec.msgpack.decode(body, type=dict[bytes, IdRecord]):
            self._claims.update(claims | self._claims)
            await self._save()

    async def _commit(self) -> None:
        store = self._pair.store
        while batch := dict(islice(self._claims.items(), BATCH)):
            if puts := [Put(key, msgspec.json.encode(batch[key])) for key in batch if store.get(key) is None]:
                await store.commit(puts, [Check(put.key, 0) for put in puts])
                await store.sync()
            for key in batch:
                if store.get(key) is not None:
                    self._claims.pop(key, None)
        await self._save()

    async def _save(self) -> None:
        for key in list(self._claims)[:-ACCEPTED_MAX]:
            del self._claims[key]
        await self._file.write(dict(self._claims))
