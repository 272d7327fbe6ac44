"""Lets a query wait for the journal, because only committed records can be read."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from gateway.core.errors import StorageFull
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE
from gateway.features.documents.storage.store import DocumentStore

FULL_DISK_WAIT_S: Final = 5.0  # lets retention free some space


async def wait_readable(store: DocumentStore) -> None:
    """Wait until all records are committed. Raises `StorageError`, also if the disk stays full.

    A query cannot use the committed records alone: a rejection that is not on disk would look delivered.
    """
    receipt = store.journal.save_cursors(LANE)
    while not receipt.is_committed():
        with suppress(TimeoutError):
            async with asyncio.timeout(FULL_DISK_WAIT_S):
                await wait_committed(receipt, store)
        if store.journal.is_full and not receipt.is_committed():
            raise StorageFull(f"{store.directory}: the disk is full: free some space, and try again")
