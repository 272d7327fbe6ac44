"""The queue of changes for the store with `write: back`.

Changes are sent in order; files have a separate queue.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Protocol

from gateway.cluster.cache.file import PendingChange
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.cache")

RETRY_DELAY_S: Final = 1.0  # delay before retrying a file upload


class ClusterWriter(Protocol):
    """The part of `ClusterClient` that the queue uses."""

    async def change(self, operation: Operation) -> Outcome:
        """Apply an operation exactly once."""
        ...


class WriteQueue:
    """The queued changes, which are all on disk.

    `newest` has the last change to each key, which local reads return.
    """

    def __init__(
        self, files: FileCopies | None, written: Callable[[PendingChange, int], Awaitable[None]]
    ) -> None:
        """`written(change, revision)` is called when a change leaves the queue.

        Revision 0 means that a newer change replaced it.
        """
        self.newest: Final[dict[bytes, PendingChange]] = {}
        self.completed = 0
        self._files: Final = files
        self._written: Final = written
        # True is the queue for files
        self._lanes: Final[dict[bool, list[PendingChange]]] = {False: [], True: []}
        self._wakeups: Final = {False: asyncio.Event(), True: asyncio.Event()}
        self._write_lock: Final = asyncio.Lock()  # serialises the two queues' writes to the store

    def __iter__(self) -> Iterator[PendingChange]:
        return iter([*self._lanes[False], *self._lanes[True]])

    def hold(self, value: bytes | None) -> None:
        """Protect the file that a value refers to, if any, from eviction until it is uploaded."""
        reference = FileReference.of(value)
        if self._files is not None and reference is not None:
            self._files.hold(reference)

    def add(self, change: PendingChange) -> None:
        """Queue a change. It must already be on disk, and `hold` must have been called for it."""
        is_file = FileReference.of(change.value) is not None
        self.newest[change.key] = change
        self._lanes[is_file].append(change)
        self._wakeups[is_file].set()

    async def write(self, client: ClusterWriter, *, are_files: bool) -> None:
        """Send one queue's changes to the store until cancelled, or until the store is unreachable."""
        lane, wakeup = self._lanes[are_files], self._wakeups[are_files]
        while True:
            while lane:
                change = lane[0]
                if not await self._deliver(change):
                    await asyncio.sleep(RETRY_DELAY_S)
                    continue
                async with self._write_lock:
                    await self._write_one(client, change)
                lane.pop(0)
                self.completed += 1
                self._release(change)
            wakeup.clear()
            await wakeup.wait()

    def _release(self, change: PendingChange) -> None:
        reference = FileReference.of(change.value)
        if self._files is not None and reference is not None:
            self._files.release(reference)

    async def _deliver(self, change: PendingChange) -> bool:
        """Upload a change's file if it has one and is not superseded. Return False if the upload failed."""
        files, reference = self._files, FileReference.of(change.value)
        if files is None or reference is None or self.newest.get(change.key) is not change:
            return True
        try:
            await files.deliver(reference)
        except GatewayError as error:
            if files.last_error != str(error):
                key = change.key.decode(errors="replace")
                _log.warning(
                    "cannot upload a file to the cluster yet", extra={"key": key, "reason": str(error)}
                )
            files.last_error = str(error)
            return False
        files.last_error = ""
        return True

    async def _write_one(self, client: ClusterWriter, change: PendingChange) -> None:
        revision = 0
        if self.newest.get(change.key) is change:
            key, value = change.key, change.value
            revision = (await client.change(Delete(key) if value is None else Put(key, value))).revision
        await self._written(change, revision)
        if self.newest.get(change.key) is change:
            del self.newest[change.key]
