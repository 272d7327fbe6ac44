"""Reads of a copy that another site's policy has paused: what cannot be marked is fetched, or fails.

The shared keys of a restored site count as paused until it has reached another site.
`gateway.cluster.storage.sites.pause_notices` is the site agent's side.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.keyvalue.paused_rules import RESTORED, PausedKeys, PausedRules
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.generated.entry_pb2 import Entry
from gateway.cluster.storage.generated.storage_service_pb2 import ListResponse, QueryResponse
from gateway.core.errors import GatewayError

# Limit (Storage platform): Wait for the keys that a paused copy lacks.
# Beyond: The read fails as unavailable, and can be retried.
FETCH_TIMEOUT_S: Final = 5.0
FETCH_KEYS: Final = 100  # keys per request, so that a request to the agent fits in one value of the store


class KeyRange(msgspec.Struct, frozen=True):
    """The keys from `first` up to `end`."""

    first: bytes
    end: bytes


class PausedCopies(PausedKeys):
    """The paused copies as the storage platform reads them."""

    def __init__(self, copy: StoreCopy) -> None:
        super().__init__(copy.get)
        self._copy: Final = copy
        self.when_restored = PausedRules()  # covers the keys that this site shares
        self.fetched_at = 0  # the revision after the last fetch
        # has the site agent fetch keys; raises `GatewayError`
        self.fetch: Callable[[Sequence[bytes] | KeyRange], Awaitable[None]] | None = None

    def rules(self) -> PausedRules:
        """Return the stored state, or `when_restored`."""
        return super().rules() if self._copy.get(RESTORED) is None else self.when_restored

    def mark(self, entries: Iterable[Entry]) -> None:
        """Set `may_be_stale` in the entries whose copy is paused."""
        for entry in entries if self.rules().sites else ():
            if self.rules().covering(entry.address.key.encode()):
                entry.may_be_stale = True

    async def fetch_missing(self, keys: Iterable[bytes]) -> None:
        """Fetch those keys that are missing from a paused copy.

        Raises `NoAnswer` if it remains unknown whether one of them exists.
        """
        missing = [key for key in keys if self._copy.get(key) is None]
        await self.fetch_current(missing, required=missing)

    async def fetch_current(self, keys: Iterable[bytes], *, required: Collection[bytes]) -> None:
        """Bring paused keys up to date if possible. Raise as `fetch_missing` for the `required` ones."""
        rules = self.rules()
        paused = [key for key in keys if rules.covering(key)]
        reason = await self._fetch([paused[at : at + FETCH_KEYS] for at in range(0, len(paused), FETCH_KEYS)])
        if reason and (
            unknown := [key for key in required if rules.covering(key) and not self._copy.get(key)]
        ):
            name = unknown[0].decode(errors="backslashreplace")
            text = f"{name} is not in this site's paused copy, and cannot be fetched: {reason}"
            raise NoAnswer(text, may_have_happened=False)

    async def fetch_range(self, first: bytes, end: bytes) -> NoAnswer | None:
        """Bring the paused keys of a range up to date. Return the error if that fails."""
        if (paused := self.rules().covering(first, end)) and (
            reason := await self._fetch([KeyRange(first, end)])
        ):
            text = f"this site's copy of {paused[0][1]} is paused, and cannot be fetched: {reason}"
            return NoAnswer(text, may_have_happened=False)
        return None

    async def _fetch(self, requests: Sequence[Sequence[bytes] | KeyRange]) -> str:
        """Have the site agent execute requests. Return the error, or an empty string."""
        try:
            async with asyncio.timeout(FETCH_TIMEOUT_S):
                for request in requests:
                    if self._copy.get(RESTORED) is not None:
                        return "this site was restored, and has not reached another site since"
                    if self.fetch is None:
                        return "this member is still starting"
                    await self.fetch(request)
                    self.fetched_at = self._copy.revision
        except (TimeoutError, GatewayError) as error:
            return str(error) or f"no response within {FETCH_TIMEOUT_S:g} s"
        return ""


def mark_page(page: ListResponse | QueryResponse, error: NoAnswer | None) -> None:
    """After a failed fetch, mark each entry, since clients show no mark of a page. Without one, raise."""
    if error is not None and not page.entries:
        raise error
    for marked in () if error is None else (page, *page.entries):
        marked.may_be_stale = True
