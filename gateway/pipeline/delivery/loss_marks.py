"""Empty files that tell the next run of losses which a full disk kept from being saved."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.core.accounting import DataLoss, DropReason, ReceiverKind
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import UNSAVED_LOSSES


class LossMarks:
    """One mark for each kind of receiver and reason. An empty file needs no space. All methods block."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._filesystem: Final = filesystem
        self._state: Final = state
        self._names: Final[set[str]] = set()

    @property
    def exist(self) -> bool:
        """Whether there are marks. Does not block."""
        return bool(self._names)

    def read(self, now: str) -> list[DataLoss]:
        """Return the losses of earlier runs, with unknown receivers and counts, and dated `now`."""
        with suppress(FileNotFoundError):
            names = self._filesystem.listdir(self._state)
            self._names.update(name for name in names if name.startswith(UNSAVED_LOSSES))
        return [
            DataLoss(kind=kind, name="(named in the log)", reason=reason, records=0, first=now, last=now)
            for kind in ReceiverKind
            for reason in DropReason
            if _name(kind, reason) in self._names
        ]

    def add(self, losses: Iterable[DataLoss]) -> None:
        """Mark losses. Raises `StorageError`."""
        self._change(self._names | {_name(loss.kind, loss.reason) for loss in losses})

    def clear(self) -> None:
        """Remove all marks. Raises `StorageError`."""
        self._change(set())

    def _change(self, wanted: set[str]) -> None:
        for name in sorted(wanted ^ self._names):
            try:
                if name in wanted:
                    self._filesystem.create(self._state / name).close()
                else:
                    with suppress(FileNotFoundError):
                        self._filesystem.unlink(self._state / name)
                self._names.symmetric_difference_update({name})
                self._filesystem.sync_directory(self._state)
            except OSError as error:
                raise StorageError(f"{self._state / name}: cannot be written: {error.strerror}") from error


def _name(kind: ReceiverKind, reason: DropReason) -> str:
    return f"{UNSAVED_LOSSES}-{kind.value}-{reason.value}"
