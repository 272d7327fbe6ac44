"""The epochs that a journal skipped to catch up with the clock.

If an old image of the state was started, the later runs of the original lie in such a range. A restore must
not take the image for their continuation.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import SKIPPED_EPOCHS

_log = logging.getLogger("gateway.journal")

_RANGES_MAX: Final = 1000  # one per start; older epochs count as this journal's own


class SkippedEpochs:
    """The file in a journal's directory. Every method blocks."""

    def __init__(self, filesystem: FileSystem, journal: Path) -> None:
        self._file: Final = AtomicFile(filesystem, journal / SKIPPED_EPOCHS)

    def add(self, epochs: range) -> None:
        """Record that the journal had no run with these epochs. An error is logged: a start must go on."""
        if not epochs:
            return
        try:
            ranges = self._read()
        except StorageError as error:
            _log.warning("earlier skipped epochs are forgotten", extra={"reason": str(error)})
            ranges = []
        try:
            self._file.write(msgspec.json.encode([*ranges, (epochs.start, epochs.stop)][-_RANGES_MAX:]))
        except StorageError as error:
            _log.warning("cannot record the skipped epochs", extra={"reason": str(error)})

    def includes(self, epoch: int) -> bool:
        """Return whether the journal is known to have had no run with this epoch. Raises `StorageError`."""
        return any(start <= epoch < stop for start, stop in self._read())

    def _read(self) -> list[tuple[int, int]]:
        return self._file.read_json(list[tuple[int, int]], default=[])
