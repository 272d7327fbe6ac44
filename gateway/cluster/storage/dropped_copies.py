"""Transparent refetching of keys whose copy the site has dropped. Calls wait until the copy is back."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from gateway.cluster.keyvalue.evicted_copies import (
    COPIES,
    PREFIXES,
    PREFIXES_END,
    WANTED,
    evicted_prefixes,
    has_eviction,
)
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine, NoAnswer, Update
from gateway.cluster.storage.paused_copies import PausedCopies
from gateway.cluster.wire.commands import Put

FETCH_TIMEOUT_S: Final = 20.0  # maximum time that a call waits


class DroppedCopies:
    """Fetches dropped copies on demand for one member."""

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy
        self.paused: Final = PausedCopies(copy)
        # called with each key range used
        self.on_use: Callable[[bytes, bytes], None] = lambda _first, _end: None

    @property
    def fetched_at(self) -> int:
        """The revision at which the set of copies last changed, or a paused one was last fetched."""
        item = self._copy.get(COPIES)
        return max(min(self.paused.fetched_at, self._copy.revision), 0 if item is None else item.changed)

    async def ensure_range(self, first: bytes, end: bytes = b"") -> None:
        """Wait until the keys from `first` up to `end` are available locally.

        Read them before the next `await`.

        Without `end`, wait only for the key `first`. Raise `NoAnswer` on timeout.
        """
        self.on_use(first, end)
        if self._missing(first, end):
            await self._fetch(lambda: self._missing(first, end))

    async def ensure_current(self, first: bytes, end: bytes) -> NoAnswer | None:
        """Wait as `ensure_range` does, and also update a paused copy. Return the error if only that fails."""
        await self.ensure_range(first, end)
        error = await self.paused.fetch_range(first, end)
        await self.ensure_range(first, end)  # the copy may have been evicted in the meantime
        return error

    async def ensure_keys(self, keys: Collection[bytes]) -> None:
        """Wait until all of `keys` are available locally, as `ensure_range` does."""

        def missing() -> dict[bytes, str]:
            return {prefix: text for key in keys for prefix, text in self._missing(key).items()}

        if missing():
            await self._fetch(missing)

    async def ensure_readable(self, keys: Collection[bytes]) -> None:
        """Wait as `ensure_keys` does, and also fetch those keys that are missing from a paused copy."""
        for key in keys:
            self.on_use(key, b"")
        await self.ensure_keys(keys)
        if self.paused.rules().sites:
            await self.paused.fetch_missing(keys)
            await self.ensure_keys(keys)  # the copy may have been evicted in the meantime

    def check_update(self, update: Update, ranges: Collection[tuple[bytes, bytes]]) -> None:
        """Check an update for a watch of `ranges`.

        Raise `Compacted` if a dropped copy would look like a deletion.
        """
        if any(change.item is None for change in update.changes):
            changes = self._copy.changes_at(update.revision) or ()
            if any(has_eviction(changes, first, end) for first, end in ranges):
                raise Compacted(update.revision, update.revision + 1)

    def _missing(self, first: bytes, end: bytes = b"") -> dict[bytes, str]:
        return evicted_prefixes(self._copy.range(PREFIXES, PREFIXES_END), first, end)

    async def _fetch(self, missing: Callable[[], dict[bytes, str]]) -> None:
        copy, reason = self._copy, ""
        try:
            async with asyncio.timeout(FETCH_TIMEOUT_S):
                while dropped := missing():
                    seen = copy.revision
                    for prefix, text in dropped.items():
                        reason = f"{prefix.decode()}*: {text}"
                        if copy.get(WANTED + prefix) is None:
                            with suppress(NoAnswer):  # retried in the next iteration
                                await self._engine.change(Put(WANTED + prefix, b""))
                    await copy.wait_for_update(PREFIXES, PREFIXES_END, from_revision=seen + 1)
        except TimeoutError:
            text = (
                f"{reason}, and it was not fetched within {FETCH_TIMEOUT_S:g} s: try again, or send the "
                "request to "
                "that site"
            )
            raise NoAnswer(text, may_have_happened=False) from None
