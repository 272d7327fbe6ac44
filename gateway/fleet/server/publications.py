"""Detects a new publication in the repository folder, and rejects one that is older than the last."""

from __future__ import annotations

import asyncio
import hashlib
from pathlib import Path
from typing import Final

from gateway.fleet.errors import FleetError
from gateway.fleet.repository.published import Published, read_published
from gateway.fleet.server.storage.records import RecordStore
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.layout import PENDING, ROOT, ROOT_BYTES_MAX, TIMESTAMP_PATH, metadata_path

# followed by the first root's hash, because another repository counts from 1 again
RECORDS: Final = "publications/"


class Publications:
    """Watches the repository folder for new publications. Call `poll` every second."""

    def __init__(self, folder: Path, store: RecordStore) -> None:
        self._folder: Final = folder
        self._timestamp: Final = folder / TIMESTAMP_PATH
        self._pending: Final = folder / PENDING
        self._store: Final = store
        self._seen: list[tuple[int, ...]] | None = None

    async def poll(self) -> Published | None:
        """Return the current publication if the folder has changed, otherwise None.

        Raises `GatewayError`, in which case the next call tries again.
        """
        marks = self._file_stamps()
        if marks == self._seen:
            return None
        published, first_root = await asyncio.to_thread(self._read)
        key = RECORDS + hashlib.sha256(first_root).hexdigest()
        newest = int((await self._store.load(key)).get(key, b"0"))
        if published.publication < newest:  # its plans would end the roll-outs that have started since
            raise FleetError(
                f"{self._folder}: found publication {published.publication}, expected {newest} or newer, "
                "which gateways may already have seen: copy the newest repository here"
            )
        if published.publication > newest:
            await self._store.write({key: b"%d" % published.publication})
        self._seen = marks
        return published

    def _read(self) -> tuple[Published, bytes]:
        published = read_published(self._folder)
        return published, FolderSource(self._folder).read(metadata_path(ROOT, 1), ROOT_BYTES_MAX)

    def _file_stamps(self) -> list[tuple[int, ...]]:
        """Return the inode, ctime and size of the files that a publication or a pending change replaces."""
        try:
            paths = (self._timestamp, *(sorted(self._pending.iterdir()) if self._pending.is_dir() else ()))
            return [(status.st_ino, status.st_ctime_ns, status.st_size) for status in map(Path.stat, paths)]
        except OSError as error:
            self._seen = None
            raise FleetError(
                f"cannot read {error.filename}: {error.strerror}. `fleet: server: repository` must be a "
                "directory that `gateway fleet init` created and that the gateway's user can read"
            ) from error
