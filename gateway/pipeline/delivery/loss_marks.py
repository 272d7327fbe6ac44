"""Empty files that tell the next run of losses which a full disk kept from being saved."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageError
from gateway.core.health.accounting import DataLoss, DropReason, ReceiverKind
from gateway.disk.filesystem import FileSystem
from gateway.disk.marker_files import MarkerFiles
from gateway.disk.state_directory import UNSAVED_LOSSES


class LossMarks:
    """One mark for each kind of receiver and reason. An empty file needs no space. All methods block."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._files: Final = MarkerFiles(filesystem, state, prefix=UNSAVED_LOSSES)

    @property
    def exist(self) -> bool:
        """Whether there are marks. Does not block."""
        return bool(self._files.names)

    def read(self, now: str) -> list[DataLoss]:
        """Return the losses of earlier runs, with unknown receivers and counts, and dated `now`."""
        self._files.load()
        return [
            DataLoss(kind=kind, name="(named in the log)", reason=reason, records=0, first=now, last=now)
            for kind in ReceiverKind
            for reason in DropReason
            if _name(kind, reason) in self._files.names
        ]

    def add(self, losses: Iterable[DataLoss]) -> None:
        """Mark losses. Raises `StorageError`."""
        self._change(self._files.names | {_name(loss.kind, loss.reason) for loss in losses})

    def clear(self) -> None:
        """Remove all marks. Raises `StorageError`."""
        self._change(set())

    def _change(self, wanted: Iterable[str]) -> None:
        try:
            self._files.replace(wanted)
        except OSError as error:
            path = error.filename or self._files.directory
            raise StorageError(f"{path}: cannot be written: {error.strerror}") from error


def _name(kind: ReceiverKind, reason: DropReason) -> str:
    return f"{UNSAVED_LOSSES}-{kind.value}-{reason.value}"
