"""Remembers across a stop which unacknowledged records were sent to the primary host."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.outboxes.outbox import Position

_log = logging.getLogger("gateway.uplink")


class SentRecords(msgspec.Struct, frozen=True):
    """Records of which every value was sent to one session of the host. This is a stored format."""

    host_since: int | None = None  # the timestamp of its STATE
    positions: list[Position] = []


class SentRecordsFile:
    """Stores `SentRecords` in a file next to `path`."""

    def __init__(
        self, path: Path, *, filesystem: FileSystem, run_in_thread: RunInThread, launch: Launch
    ) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, path.with_name(f"{path.name}.sent")),
            as_json(SentRecords),
            consequence="a restart may set aside values that the Sparkplug host already has",
        )
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch

    async def load(self) -> SentRecords:
        """Return the stored records. A corrupt file counts as empty."""
        try:
            return await self._run_in_thread(self._file.load) or SentRecords()
        except StorageError as error:
            _log.error("cannot read which records the Sparkplug host has", extra={"reason": str(error)})
            return SentRecords()

    def stage(self, records: SentRecords) -> None:
        """Set the records that the next uplink loads, and write them in the background."""
        if records.positions:
            self._file.stage(records)
            self._launch("sparkplug-save-sent", self._flush())

    async def _flush(self) -> None:
        await self._run_in_thread(self._file.flush)
