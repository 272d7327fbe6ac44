"""The list of retired origins, which all sites share so that they recognise the versions in an old backup."""

from __future__ import annotations

import hashlib
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.versioning.vectors import Retired
from gateway.cluster.storage.sites.ports import SITES, SiteLines, SiteRequest
from gateway.cluster.wire.commands import Check, Put

RETIRED: Final = SITES + b"retired/1"  # format version 1
# Limit (Storage platform): Retired origins that sites remember; a restart adds up to four.
# Beyond: The oldest are forgotten. Keys in a backup from their time are listed as conflicts or as stuck.
RETIRED_MAX: Final = 10_000
EXCHANGE_TIMEOUT_S: Final = 120.0

_decode: Final = msgspec.msgpack.Decoder(dict[str, int]).decode


class MoreRetired(msgspec.Struct, frozen=True, array_like=True):
    """The response to `ShareRetired`: the entries that the request lacked."""

    origins: dict[str, int]


class ShareRetired(SiteRequest, frozen=True, array_like=True):
    """A request to unite both sites' lists of retired origins."""

    answer: ClassVar = MoreRetired
    origins: dict[str, int]


class RetiredOrigins:
    """This site's copy of the list. Methods that write raise like `AgentStore.change`."""

    def __init__(self, store: AgentStore) -> None:
        self._store: Final = store
        self._revision = 0
        self._origins: dict[str, int] = {}

    def read(self) -> Retired:
        """Return the generation of each retired origin."""
        item = self._store.copy.get(RETIRED)
        if (revision := item.changed if item else 0) != self._revision:
            self._revision, self._origins = revision, _decode(item.value) if item else {}
        return self._origins

    def forgotten_upto(self) -> int:
        """Return the last generation whose origins may have been dropped from the list, or 0."""
        origins = self.read()
        return next(iter(origins.values())) if len(origins) >= RETIRED_MAX else 0

    def digest(self) -> bytes:
        """Return a digest of the list, or empty bytes if there is none."""
        item = self._store.copy.get(RETIRED)
        return b"" if item is None else hashlib.blake2b(item.value, digest_size=8).digest()

    async def add(self, origins: Retired) -> None:
        """Add origins. One that is listed twice keeps its earlier generation."""
        while True:
            known = self.read()
            united = {**known, **{name: min(new, known.get(name, new)) for name, new in origins.items()}}
            newest = dict(sorted(united.items(), key=lambda pair: (pair[1], pair[0]))[-RETIRED_MAX:])
            if newest == known:
                return
            put = Put(RETIRED, msgspec.msgpack.encode(newest))
            await self._store.change([put], checks=[Check(RETIRED, revision=self._revision)])

    async def exchange(self, lines: SiteLines, site: str) -> None:
        """Unite the list with another site's. Also raises like `SiteLines.request`."""
        request = ShareRetired(dict(self.read()))
        response: MoreRetired = await lines.request(site, request, within_s=EXCHANGE_TIMEOUT_S)
        await self.add(response.origins)

    async def handle_share(self, _site: str, request: ShareRetired) -> MoreRetired:
        """Handle a `ShareRetired` request."""
        await self.add(request.origins)
        return MoreRetired(dict(sorted(self.read().items() - request.origins.items())))
