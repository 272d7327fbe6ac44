"""Notices a new publication in the repository's folder, and refuses one that is older than the last."""

from __future__ import annotations

import asyncio
import hashlib
from pathlib import Path
from typing import Final

from gateway.fleet.errors import FleetError
from gateway.fleet.repository.published import Published, read_published
from gateway.fleet.server.records import RecordStore
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.layout import PENDING, ROOT, ROOT_BYTES_MAX, TIMESTAMP_PATH, metadata_path

RECORDS: Final = "publications/"  # and the hash of the first root: another repository counts from 1 again


class Publications:
    """Call `look` every second."""

    def __init__(self, folder: Path, store: RecordStore) -> None:
        self._folder: Final = folder
        self._timestamp: Final = folder / TIMESTAMP_PATH
        self._pending: Final = folder / PENDING
        self._store: Final = store
        self._seen: list[tuple[int, ...]] | None = None

    async def look(self) -> Published | None:
        """None where nothing has changed. Raises `GatewayError`, and tries again at the next call."""
        marks = self._marks()
        if marks == self._seen:
            return None
        published, first_root = await asyncio.to_thread(self._read)
        key = RECORDS + hashlib.sha256(first_root).hexdigest()
        newest = int((await self._store.load(key)).get(key, b"0"))
        if published.publication < newest:  # its plans would end the roll-outs that began since
            raise FleetError(
                f"{self._folder}: found publication {published.publication}, expected {newest} or a newer "
                "one, as gateways may have seen it: copy the newest repository here"
            )
        if published.publication > newest:
            await self._store.write({key: b"%d" % published.publication})
        self._seen = marks
        return published

    def _read(self) -> tuple[Published, bytes]:
        published = read_published(self._folder)
        return published, FolderSource(self._folder).read(metadata_path(ROOT, 1), ROOT_BYTES_MAX)

    def _marks(self) -> list[tuple[int, ...]]:
        """Of the files that a publication or a proposal replaces."""
        try:
            paths = (self._timestamp, *(sorted(self._pending.iterdir()) if self._pending.is_dir() else ()))
            return [(one.st_ino, one.st_ctime_ns, one.st_size) for one in map(Path.stat, paths)]
        except OSError as error:
            self._seen = None
            raise FleetError(
                f"{error.filename} cannot be read: {error.strerror}. `fleet: server: repository` must name "
                "a folder that `gateway fleet init` made, and that the gateway's user may read"
            ) from error
