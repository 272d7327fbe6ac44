"""Reports a backlog that was left in another journal directory."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.service import KeepsBacklog, Part, ServiceHealth
from gateway.disk.atomic_file import AtomicFile

_log = logging.getLogger("gateway.journal")

NAME: Final = "earlier journal"


class AbandonedBacklog(Part):
    """Records the journal's backlog at each stop, so that a later start with another directory can warn about
    it.
    """

    def __init__(self, file: AtomicFile, journal: Path, services: Sequence[KeepsBacklog]) -> None:
        """Read the file. Blocks. `services` have not started yet."""
        self._file: Final = file
        self._journal: Final = str(journal.resolve())
        self._stored: dict[str, str] = {}  # description of the backlog, by directory
        try:
            self._stored = msgspec.json.decode(file.read() or b"{}", type=dict[str, str])
        except (StorageError, msgspec.DecodeError) as error:
            _log.error("cannot read the backlog recorded at the last shutdown", extra={"reason": str(error)})
        self.elsewhere: Final[dict[str, str]] = {}
        for directory, waiting in self._stored.items():
            if directory != self._journal and Path(directory).is_dir():
                backlog = waiting.split(", ")
                moved = {
                    entry for service in services for entry in service.backlog_to_migrate(directory, backlog)
                }
                if rest := ", ".join(entry for entry in backlog if entry not in moved):
                    self.elsewhere[directory] = rest

    def health(self) -> ServiceHealth:
        """Return a warning for each directory that has a backlog and is not in use."""
        return ServiceHealth(
            warnings=tuple(
                f"{directory} is no longer the journal, but has undelivered data: {waiting}; to deliver it,"
                " point `journal: directory` there again and restart; to discard it, delete it and restart"
                for directory, waiting in self.elsewhere.items()
            )
        )

    def record(self, waiting: Sequence[str]) -> None:
        """Save a description of the current journal's backlog. Blocks."""
        backlogs = self.elsewhere | ({self._journal: ", ".join(waiting)} if waiting else {})
        if backlogs == self._stored:
            return
        try:
            self._file.write(msgspec.json.encode(backlogs))
        except StorageError as error:
            _log.warning("cannot record the journal's backlog", extra={"reason": str(error)})
