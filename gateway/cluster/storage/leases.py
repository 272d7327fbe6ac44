"""Ownership of application leases. The owner is stored in a key attached to the lease, and expires with it.

Without this, an application could delete keys that it may not write by revoking their lease.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine, LeaseNotFoundError
from gateway.cluster.storage.entries import LEASES
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_NOT_FOUND
from gateway.cluster.wire.commands import Put


class Leases:
    """Restricts each application to its own leases."""

    def __init__(self, engine: Engine, copy: StoreCopy) -> None:
        self._engine: Final = engine
        self._copy: Final = copy

    async def set_owner(self, lease: int, application: str) -> None:
        """Record `application` as the owner of a new lease."""
        try:
            outcome = await self._engine.change(Put(_key(lease), application.encode(), lease))
        except LeaseNotFoundError:
            return  # a retried request for a lease that has since expired
        await self._copy.wait_for_revision(outcome.revision)

    async def check(self, leases: Iterable[int], application: str) -> None:
        """Raise `Failure` if any of `leases` has expired or belongs to another application."""
        for lease in filter(None, leases):
            if not await self.is_owned_by(lease, application):
                text = f"lease: found {lease}, which has expired or does not belong to {application}"
                raise Failure(REASON_NOT_FOUND, text, field="lease", found=lease)

    async def is_owned_by(self, lease: int, application: str) -> bool:
        """Return whether `lease` is active and belongs to `application`."""
        if self._copy.get(_key(lease)) is None:  # another member may have just granted it
            await self._copy.catch_up()
        item = self._copy.get(_key(lease))
        return item is not None and item.value == application.encode()


def _key(lease: int) -> bytes:
    return LEASES + b"%d" % lease
