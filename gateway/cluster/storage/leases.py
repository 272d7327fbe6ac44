"""Leases of applications. Whose one is lies in the store under the lease itself, and goes with it.

Without that, an application could have keys deleted that it may not write: by ending the lease they go with.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine, NoLease
from gateway.cluster.storage.entries import LEASES
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_NOT_FOUND
from gateway.cluster.wire.commands import Put


class Leases:
    """Each application can use its own only."""

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy

    async def own(self, lease: int, application: str) -> None:
        """A new one belongs to an application from now on."""
        try:
            outcome = await self._engine.change(Put(_key(lease), application.encode(), lease))
        except NoLease:
            return  # granted long ago, and asked for again
        await self._copy.reach(outcome.revision)

    async def check(self, leases: Iterable[int], application: str) -> None:
        """Raises `Failure` where one has ended, or is somebody else's."""
        for lease in filter(None, leases):
            if not await self.is_own(lease, application):
                text = f"lease: found {lease}, which has ended or is none of {application}"
                raise Failure(REASON_NOT_FOUND, text, field="lease", found=lease)

    async def is_own(self, lease: int, application: str) -> bool:
        """Whether the application got it, and it goes on."""
        if self._copy.get(_key(lease)) is None:  # perhaps from another member, just now
            await self._copy.catch_up()
        item = self._copy.get(_key(lease))
        return item is not None and item.value == application.encode()


def _key(lease: int) -> bytes:
    return LEASES + b"%d" % lease
