"""Keeps the application directory in sync with the copy of the store."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from typing import Final

from gateway.cluster.storage.applications.directory import PREFIXES, Directory
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.wire.changes import end_of
from gateway.core.errors import GatewayError

RETRY_S: Final = 0.5


async def sync_directory(copy: StoreCopy, directory: Directory) -> None:
    """Apply the store's changes to `directory` until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        for prefix in PREFIXES:
            tasks.create_task(_sync_prefix(copy, directory, prefix), name="applications")


async def _sync_prefix(copy: StoreCopy, directory: Directory, prefix: bytes) -> None:
    end = end_of(prefix)
    await copy.wait_for_revision(1)
    while True:
        revision = copy.revision
        directory.replace(prefix, {key: item.value for key, item in copy.range(prefix, end)})
        try:
            async with aclosing(copy.subscribe(prefix, end, from_revision=revision + 1)) as updates:
                async for update in updates:
                    for change in update.changes:
                        directory.apply_change(change.key, None if change.item is None else change.item.value)
        except GatewayError:  # changes were compacted, or too many watches: reload from the copy
            await asyncio.sleep(RETRY_S)
