"""Programs never see that a site has given up its copy of some keys: their calls wait until it is back."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import aclosing, suppress
from typing import Final

from gateway.cluster.given_up import COPIES, PREFIXES, PREFIXES_END, WANTED, given_up
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine, NoAnswer, Update
from gateway.cluster.wire.commands import Put

FETCH_S: Final = 20.0  # that a call waits


class GivenUpCopies:
    """Of one member."""

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy
        self.used: Callable[[bytes, bytes], None] = lambda _first, _end: None  # is told what is needed

    @property
    def fetched_at(self) -> int:
        """The revision from which on all copies are as they are now."""
        item = self._copy.get(COPIES)
        return 0 if item is None else item.changed

    async def need(self, first: bytes, end: bytes = b"") -> None:
        """Return once the keys from `first` up to `end` are here: read them before the next `await`.

        Without `end`: `first` alone. Raises `NoAnswer`.
        """
        self.used(first, end)
        if self._missing(first, end):
            await self._fetch(lambda: self._missing(first, end))

    async def need_each(self, keys: Collection[bytes]) -> None:
        """As `need`."""

        def missing() -> dict[bytes, str]:
            return {prefix: text for key in keys for prefix, text in self._missing(key).items()}

        if missing():
            await self._fetch(missing)

    def check_update(self, update: Update, ranges: Collection[tuple[bytes, bytes]]) -> None:
        """For a watch of these keys. Raises `Compacted` where it would take a given up copy for deleted."""
        for first, end in ranges:
            self.used(first, end)
        if any(change.item is None for change in update.changes):
            guards = [
                (change.key, change.item)
                for change in self._copy.changes_at(update.revision) or ()
                if change.item is not None and change.key.startswith(PREFIXES)
            ]
            if any(given_up(guards, first, end) for first, end in ranges):
                raise Compacted(update.revision, update.revision + 1)

    def _missing(self, first: bytes, end: bytes = b"") -> dict[bytes, str]:
        return given_up(self._copy.range(PREFIXES, PREFIXES_END), first, end)

    async def _fetch(self, missing: Callable[[], dict[bytes, str]]) -> None:
        copy, why = self._copy, ""
        try:
            async with asyncio.timeout(FETCH_S):
                while found := missing():
                    seen = copy.revision
                    for prefix, text in found.items():
                        why = f"{prefix.decode()}*: {text}"
                        if copy.get(WANTED + prefix) is None:
                            with suppress(NoAnswer):  # it is asked again
                                await self._engine.change(Put(WANTED + prefix, b""))
                    updates = copy.subscribe(PREFIXES, PREFIXES_END, from_revision=seen + 1)
                    async with aclosing(updates):
                        with suppress(Compacted):
                            await anext(updates)
        except TimeoutError:
            text = f"{why}, and it is not back after {FETCH_S:g} s: try again, or ask there"
            raise NoAnswer(text, may_have_happened=False) from None
