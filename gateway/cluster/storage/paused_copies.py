"""Reads of a copy that another site's policy has paused. They are marked, and missing keys are fetched.

`gateway.cluster.storage.sites.pause_notices` is the site agent's side.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from gateway.cluster.keyvalue.paused_rules import PausedKeys
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.generated.entry_pb2 import Entry
from gateway.core.errors import GatewayError

# Limit (Storage platform): Wait for a key that is missing from a paused copy.
# Beyond: The read fails as unavailable, and can be retried.
FETCH_TIMEOUT_S: Final = 5.0
FETCH_KEYS: Final = 100  # keys per request, so that a request to the agent fits in one value of the store


class PausedCopies(PausedKeys):
    """The paused copies as the storage platform reads them."""

    def __init__(self, copy: StoreCopy) -> None:
        super().__init__(copy.get)
        self._copy: Final = copy
        # has the site agent fetch keys; raises `GatewayError`
        self.fetch: Callable[[Sequence[bytes]], Awaitable[None]] | None = None

    def mark(self, entries: Iterable[Entry]) -> None:
        """Set `may_be_stale` in the entries whose copy is paused."""
        for entry in entries if self.rules().sites else ():
            if self.pausing_sites(entry.address.key.encode()):
                entry.may_be_stale = True

    async def fetch_missing(self, keys: Iterable[bytes]) -> None:
        """Fetch those keys that are missing from a paused copy.

        Raises `NoAnswer` if it remains unknown whether one of them exists.
        """
        missing = [key for key in keys if self._copy.get(key) is None and self.pausing_sites(key)]
        if not missing:
            return
        try:
            if self.fetch is None:
                raise GatewayError("this member is still starting")
            async with asyncio.timeout(FETCH_TIMEOUT_S):
                for start in range(0, len(missing), FETCH_KEYS):
                    await self.fetch(missing[start : start + FETCH_KEYS])
        except (TimeoutError, GatewayError) as error:
            if unknown := [key for key in missing if self._copy.get(key) is None]:
                reason = str(error) or f"no response within {FETCH_TIMEOUT_S:g} s"
                name = unknown[0].decode(errors="backslashreplace")
                text = f"{name} is not in this site's paused copy, and cannot be fetched: {reason}"
                raise NoAnswer(text, may_have_happened=False) from None
